/** `keelson init systemd --install` with files, disks and units as they are on real machines. */
import { expect } from "bun:test";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { newestLevel } from "../../../src/base/feature-level";
import { manualBlock } from "../../tools/manual";
import { isFullLevel } from "../../tools/level";
import { ensureReleased, releasedLevel } from "../../tools/released";
import { isolatedTest } from "../containers/isolation";
import {
  addAdmin,
  addFailure,
  asAdmin,
  expectNoStart,
  expectRefusal,
  failingFlags,
  install,
} from "./installing";
import { ensureSiteTools, startSite, type SystemdMachine } from "./site";

const forced = `${install} -y --force`;
const refresh = "systemctl start keelson-copies";
const tls = (folder: string) =>
  `--listen-client-urls http://127.0.0.1:2379,https://0.0.0.0:2479 --advertise-client-urls https://db-1:2479 --cert-file ${folder}/server.crt --key-file ${folder}/server.key`;
const setupWith = (roles: string) =>
  `echo 'users: [{name: web, passwordFile: web.password, roles: [${roles}]}]'`;
const outdated = "(keelson status || true) | grep 'outdated copy'";
/**
 * Deletes the installer's records, so that the service looks as if 0.5.0 had installed it. The next run of the last
 * release's installer then records the copied files without their originals.
 */
const deleteRecords = "rm /etc/keelson/copies.json; sed -i '/^# Checksums/d' /etc/keelson/keelson.env";

function variationInCi(name: string, body: (machine: SystemdMachine) => Promise<void>): void {
  const run = async () => {
    await using site = await startSite();
    const machine = await site.add("db-1");
    await machine.run(addAdmin);
    await body(machine);
    expect(await machine.run("keelson ctl get greeting")).toBe("greeting\nhello\n");
  };
  isolatedTest(import.meta.path, name, run, () => {
    ensureSiteTools();
    ensureReleased();
  });
}

/** CI runs only the variations that the manual's promises name. The others run at the full level. */
const variation: typeof variationInCi = isFullLevel ? variationInCi : () => {};

async function start(machine: SystemdMachine, command: string): Promise<void> {
  await machine.start(command);
  await machine.untilSucceeds("keelson ctl put greeting hello");
}

/** Resolves with the warnings. */
async function succeeds(machine: SystemdMachine, command: string): Promise<string> {
  const result = await machine.attempt(command);
  expect(result).toMatchObject({ code: 0 });
  return result.error;
}

variation("a trace collector's socket that the service cannot use causes a warning", async (machine) => {
  const flags = (folder: string) =>
    `--enable-distributed-tracing --distributed-tracing-address unix://${folder}/otlp.sock`;
  await machine.run("install -m 666 /dev/null /var/tmp/otlp.sock; install -m 666 /dev/null /srv/otlp.sock");
  await start(machine, `keelson ${flags("/var/tmp")}`);
  expect(await succeeds(machine, forced)).toContain(
    "--distributed-tracing-address: the service could not write to /var/tmp/otlp.sock; use an absolute path outside",
  );
  expect(await succeeds(machine, `${forced} -- ${flags("/srv")}`)).not.toContain("otlp.sock");
});

variation(
  "a renewed certificate and its private key take effect, with or without a restart",
  async (machine) => {
    const renew = "rm -rf certs; keelson certs db-1; cp -p certs/db-1/server.* /srv/";
    const isServed = "curl -fsS --cacert certs/ca.crt https://db-1:2479/health";
    await machine.run(renew);
    await start(machine, `keelson ${tls("/srv")}`);
    await succeeds(machine, forced);
    await machine.run(`${renew}; systemctl restart keelson; ${isServed}; ${renew}`);
    await machine.untilSucceeds(isServed);
    expect(await machine.run("stat -c '%U %a' /srv/server.key")).toBe("root 600\n");
  },
);

for (const [folder, kind] of [
  ["/srv", "readable"],
  [".", "copied"],
])
  variation(`an edit of a ${kind} setup file takes effect`, async (machine) => {
    await machine.run(`echo secret > ${folder}/web.password; ${setupWith("root")} > ${folder}/apply.yaml`);
    await start(machine, `keelson --apply-file ${folder}/apply.yaml`);
    await succeeds(machine, forced);
    expect(await machine.run("keelson ctl user get web")).toContain("root");
    await machine.run(`${setupWith("")} > ${folder}/apply.yaml; systemctl restart keelson`);
    expect(await machine.run("keelson ctl user get web")).not.toContain("root");
  });

variationInCi("an edit of a copied setup file may name new password files", async (machine) => {
  const edit = (roles: string, name: string) =>
    `mkdir -p $(dirname ${name}); echo new > ${name}; ${setupWith(roles)} | sed s,web.password,${name}, > apply.yaml`;
  const roles = () => machine.run("keelson ctl user get web");
  await machine.run(`echo secret > web.password; ${setupWith("root")} > apply.yaml`);
  await start(machine, "keelson --apply-file apply.yaml");
  await succeeds(machine, forced);

  await machine.run(`${edit("", "new.password")}; systemctl restart keelson`);
  expect(await roles()).not.toContain("root");
  await succeeds(machine, `${edit("root", "more/web")}; ${forced}`);
  expect(await roles()).toContain("root");
  await machine.run(`echo renewed > more/web; ${refresh}; cmp more/web /etc/keelson/more/web`);
  expect(await succeeds(machine, forced)).toBe("");

  // A new name replaces none of the installer's own files, and a link is not followed to a file of root's.
  const unchanged = "grep -q more/web /etc/keelson/apply.yaml; test -s /run/keelson-install/outdated-copies";
  for (const name of ["keelson.env", "unfinished-install.json", "../admin/outside"])
    await machine.run(`${edit("", name)}; ${refresh}; ${unchanged}`);
  await machine.run(`${edit("", "link")}; ln -sf /etc/machine-id link; ${refresh}; ${unchanged}`);
});

variation(
  "the plan warns once of copies that follow their originals, and its advice ends them",
  async (machine) => {
    await machine.run(`echo secret > web.password; ${setupWith("")} > apply.yaml; keelson keygen master.key`);
    await start(machine, "keelson --apply-file apply.yaml --encryption-key-file master.key");
    const warnings = (await succeeds(machine, forced)).match(/warning: .*/g);
    expect(warnings).toEqual([
      expect.stringContaining("cannot read: /home/admin/apply.yaml. To avoid the copies"),
    ]);
    expect(await succeeds(machine, forced)).toBe("");
    await machine.run("install -m 640 -g keelson apply.yaml web.password /srv");
    expect(await succeeds(machine, `${forced} -- --apply-file /srv/apply.yaml`)).not.toContain(
      "using copies",
    );
    expect(await machine.run("cat /etc/keelson/keelson.env")).toContain("=/srv/apply.yaml");
  },
);

variation("the manual's commands let the service read a key in Certbot's layout", async (machine) => {
  await start(machine, "keelson");
  await succeeds(machine, forced);
  await machine.run(`mkdir -p /etc/letsencrypt/{live,archive}/NAME; cd /etc/letsencrypt; chmod 700 live archive
    echo key | install -m 600 /dev/stdin archive/NAME/privkey1.pem
    ln -s ../../archive/NAME/privkey1.pem live/NAME/privkey.pem`);
  const read =
    "setpriv --reuid=keelson --regid=keelson --clear-groups cat /etc/letsencrypt/live/NAME/privkey.pem";
  await machine.run(`! ${read}`);
  await machine.run(manualBlock("access to Certbot's key"));
  expect(await machine.run(read)).toBe("key\n");
});

variation(
  "the status names a copy that cannot be updated, until the next run takes its original",
  async (machine) => {
    await machine.run(
      `echo secret > web.password; ${setupWith("")} > apply.yaml; printf 'max-txn-ops: 200\\nsnapshot-count: 999\\n' > k.yaml`,
    );
    await start(machine, "keelson --apply-file apply.yaml --config-file k.yaml");
    await succeeds(machine, forced);
    await machine.run(
      `install -o admin web.password new.password; sed -i s/web.password/new.password/ apply.yaml; systemctl restart keelson`,
    );
    await machine.untilSucceeds(outdated);
    expect(await succeeds(machine, forced)).toContain("new.password has another owner than the setup file");
    await succeeds(machine, `${forced} -- --apply-file apply.yaml`);
    await machine.untilSucceeds(`test -z "$( ${outdated})"; cmp apply.yaml /etc/keelson/apply.yaml`);

    await machine.run(`echo 'max-txn-ops: 300' > k.yaml; ${refresh}`);
    await machine.untilSucceeds(outdated);
    expect(await succeeds(machine, forced)).toContain("/home/admin/k.yaml has changed");
    await succeeds(machine, `${forced} -- --config-file k.yaml`);
    expect(await machine.run("grep -E 'TXN|COUNT' /etc/keelson/keelson.env")).toBe(
      "KEELSON_MAX_TXN_OPS=300\n",
    );

    // Neither a link to another file nor a file of another user takes the place of an original.
    for (const swap of [
      "ln -sf /etc/machine-id new.password",
      "rm new.password; echo x > new.password; chown 1234 new.password",
    ])
      expect(await machine.run(`${swap}; ${refresh}; cat /etc/keelson/new.password`)).toBe("secret\n");
    await machine.run(
      `rm new.password; cp web.password new.password; echo '# edited' >> /etc/keelson/apply.yaml; ${refresh}`,
    );
    await expectRefusal(machine, `${forced} -- --apply-file apply.yaml`, "differs from the installed");
    await machine.run(
      "systemctl stop keelson-copies.timer; touch -d '10 min ago' /run/keelson-install/outdated-copies",
    );
    await machine.untilSucceeds("(keelson doctor || true) | grep 'no longer updated'");
  },
);

variation("each run reports the copies without a recorded original until it is named", async (machine) => {
  copyFileSync(ensureReleased(), join(machine.home, "released"));
  await machine.run(
    `cp /usr/local/bin/keelson .; echo secret > web.password; ${setupWith("root")} > apply.yaml`,
  );
  await start(machine, "./released --apply-file apply.yaml");
  const released = forced.replace("keelson", "./released");
  await succeeds(machine, `${released}; ${deleteRecords}; ${released}`);
  await machine.run(`${setupWith("")} > apply.yaml`);
  for (const command of [forced.replace("keelson", "./keelson"), forced])
    expect(await succeeds(machine, command)).toContain("/etc/keelson/apply.yaml may be an outdated copy");
  expect(await machine.run("systemctl show -p RemoveIPC keelson")).toBe("RemoveIPC=no\n");
  await succeeds(machine, `${forced} -- --apply-file apply.yaml`);
  expect(await machine.run("keelson ctl user get web")).not.toContain("root");
  expect(await succeeds(machine, forced)).not.toContain("outdated");
});

variationInCi(
  "a master key is rotated to a file of the same name, and neither key is overwritten",
  async (machine) => {
    const installed = "/etc/keelson/secrets/master.key";
    await machine.run("keelson keygen master.key");
    await start(machine, "keelson --encryption-key-file master.key");
    await succeeds(machine, forced);
    await machine.run("mv master.key first.key; keelson keygen master.key; systemctl restart keelson");
    await succeeds(
      machine,
      `${forced} -- --encryption-key-file master.key --encryption-old-key-file ${installed}`,
    );
    await succeeds(machine, `${forced} -- --encryption-old-key-file=; cmp first.key ${installed}`);
  },
);

for (const isRunning of [true, false])
  variation(`the backups of a ${isRunning ? "running" : "stopped"} member continue`, async (machine) => {
    await machine.run("install -d -m 777 /srv/backups; install -o admin /dev/null /srv/backups/other.tar");
    await start(machine, `${asAdmin} keelson`);
    await machine.run(
      "echo 'backup: {schedule: 1h, logInterval: 1s, to: [/srv/backups]}' | keelson apply -f -",
    );
    await machine.untilSucceeds("keelson ctl put a b; keelson backup status; ls /srv/backups/log-*/*.gz");
    if (!isRunning) await machine.run("kill $!; wait $! || true");
    await succeeds(machine, `${forced} -- --name default`);
    await machine.run("keelson backup now; keelson backup verify");
    expect(await machine.run("find /srv/backups/* ! -user keelson")).toBe("/srv/backups/other.tar\n");
  });

const smallDisk = "mkdir /var/lib/keelson; mount -t tmpfs -o size=400m tmpfs /var/lib/keelson";
const wrapCp = (script: string) =>
  `printf '#!/bin/sh\\nrm $0; ${script}' > /usr/local/bin/cp; chmod +x /usr/local/bin/cp`;

variation(
  "if the disk fills during the copy, the member runs as before, and another disk is accepted",
  async (machine) => {
    await start(machine, `${asAdmin} env 'NOTE=a "b"' keelson --max-txn-ops 200`);
    await machine.run(
      `${smallDisk}; ${wrapCp('mount -o remount,size=64k /var/lib/keelson; exec /bin/cp "$@"')}`,
    );
    const { error } = await machine.attempt(forced);
    expect(error).toContain("No space left on device");
    await machine.run("keelson ctl put after failure");
    expect(error).toContain("is running with its previous settings");
    expect(
      await machine.run(
        "p=/proc/$(cat default.keelson/LOCK); stat -c %U $p; grep -z NOTE $p/environ; ls /var/lib/keelson",
      ),
    ).toBe('admin\nNOTE=a "b"\0');
    await succeeds(machine, `${forced} -- --data-dir /srv/keelson`);
    expect(await machine.run("keelson ctl get after; grep -c OPS=200 /etc/keelson/keelson.env; ls")).toBe(
      "after\nfailure\n1\n",
    );
  },
);

variation("after a run was killed during the copy, another disk is accepted", async (machine) => {
  await start(machine, "keelson");
  await machine.run(wrapCp('kill -KILL $PPID; sleep 1; exec /bin/cp "$@"'));
  expect((await machine.attempt(forced)).code).toBe(137);
  await succeeds(machine, `${forced} -- --data-dir /srv/keelson`);
  expect(await machine.run("sleep 1; ls /var/lib/keelson; ls")).toBe("");
});

variation(
  "a service that fails returns to the previous settings, with its current data and master key",
  async (machine) => {
    const expectReturn = async (flags: string, note: string) => {
      const { code, error } = await machine.attempt(`${forced} -- ${flags}`);
      expect(error).toContain("is running with its previous settings");
      expect(error).toContain(note);
      expect(code).toBe(1);
      await machine.run("keelson ctl put a b");
    };
    await machine.run(`${addFailure}; ${asAdmin} keelson keygen a.key; keelson keygen b.key
    sed -i 's/"test/"keelson ctl put by service; test/' /etc/systemd/system/keelson.service.d/fail.conf`);
    await start(machine, `${asAdmin} keelson`);
    await expectReturn(`${failingFlags} --encryption-key-file a.key`, "background process");
    expect(
      await machine.run(
        "keelson ctl get by; find default.keelson ! -user admin; test ! -e /etc/keelson/keelson.env",
      ),
    ).toBe("by\nservice\n");
    await succeeds(machine, forced);
    await expectReturn(
      `${failingFlags} --encryption-key-file b.key --encryption-old-key-file a.key`,
      "keeps the new encryption settings",
    );
    await machine.run("echo KEELSON_MAX_TXN_OPS=666 >> /etc/keelson/keelson.env");
    await expectReturn("", "Your edits are in");

    await machine.run("systemctl restart keelson; systemctl stop keelson");
    const { error } = await machine.attempt(`${forced} -- ${failingFlags}`);
    await succeeds(machine, `${/previous settings, run: (.*)/.exec(error)![1]} -y`);
  },
);

variation("the files of other programs in the data directory keep their owner", async (machine) => {
  const others =
    "find /srv/data/postgres /srv/data/log/nginx -printf '%p %U %G %m\\n'; stat -c %U /srv/data /srv/data/log";
  const before = await machine.run(
    `mkdir -p /srv/data/{postgres/base,log/nginx}; chown -R 26:26 /srv/data/postgres; ${others}`,
  );
  await start(machine, "keelson --data-dir /srv/data");
  await succeeds(machine, `${forced} -- --data-dir /srv/data`);
  expect(await machine.run(others)).toBe(before);
  const { error } = await machine.attempt(
    "setpriv --reuid=keelson --regid=keelson --clear-groups mv /srv/data/{postgres,x}",
  );
  expect(error).toContain("Operation not permitted");
});

variation("the plan shows the warnings of --check", async (machine) => {
  await start(machine, "env KEELSON_LOG_LEVLE=debug keelson");
  expect(await succeeds(machine, forced)).toContain("did you mean KEELSON_LOG_LEVEL?");
  await machine.run("echo KEELSON_SNAPSHOT_CONT=5 >> /etc/keelson/keelson.env");
  const { warnings } = JSON.parse(
    (await machine.attempt(`${forced} --dry-run -w json -- --enable-pprof`)).out,
  );
  expect(warnings.join()).toContain("did you mean KEELSON_SNAPSHOT_COUNT?");
  expect(warnings.join()).toContain("pprof");
});

variation("a data directory in /dev/shm is refused", async (machine) => {
  await start(machine, "keelson --data-dir /dev/shm/keelson");
  await expectRefusal(machine, `${forced} -- --data-dir /dev/shm/keelson`, "it is in /dev/shm");
});

variation(
  "the member of another unit is refused, also without the variable of systemd 248",
  async (machine) => {
    await machine.run(`printf '[Service]\\nExecStart=/usr/bin/env -u SYSTEMD_EXEC_PID keelson --data-dir /srv/etcd\\n' > /etc/systemd/system/etcd.service
    systemctl daemon-reload; systemctl start etcd`);
    await machine.untilSucceeds("keelson ctl put greeting hello");
    await expectRefusal(machine, `${forced} -- --data-dir /srv/etcd`, "belongs to another unit");
  },
);

variation(
  "a linked log, a person with the ID 2379 and a shell's AWS variables do no harm, and the boot does not wait",
  async (machine) => {
    await machine.run(`mkdir default.keelson /srv/log; ln -s /srv/log default.keelson/log
    echo bob:x:2379:2379::/:/bin/sh >> /etc/passwd; keelson keygen /srv/token; chown bob /srv/token`);
    await start(machine, "env AWS_SECRET_ACCESS_KEY=mine keelson --admin-token-file /srv/token");
    expect(await succeeds(machine, forced)).toContain("cannot have the ID 2379");
    expect(await machine.run("cat /etc/keelson/keelson.env")).not.toContain("AWS");
    expect(await machine.run("systemctl show -p Before keelson")).not.toContain("multi-user.target");
    await machine.run(`printf '%s\\n' '# as in C:\\' KEELSON_MAX_TXN_OPS=200 >> /etc/keelson/keelson.env`);
    await succeeds(machine, `${forced}; grep -q OPS=200 /proc/$(cat /var/lib/keelson/data/LOCK)/environ`);
  },
);

variation(
  "a copied directory takes neither invalid nor unrelated certificates, and a new peer CA is reported",
  async (machine) => {
    const expectKept = async (change: string, reason: string) => {
      await machine.run(
        `${change}; ${refresh}; diff -r kept /etc/keelson/certs; grep /c /run/keelson-install/outdated-copies`,
      );
      expect(await succeeds(machine, `${forced} --dry-run`)).toContain(reason);
      await machine.run(`rm -r c; cp -r kept c; ${refresh}; test ! -s /run/keelson-install/outdated-copies`);
    };
    await machine.run(
      "keelson certs db-1; keelson certs --dir other db-1; cp -r certs/db-1 c; mv c/peer-ca.crt c/ca.crt; cp -r c kept",
    );
    await start(
      machine,
      "keelson --certs-dir c --client-cert-auth=false --listen-client-urls http://127.0.0.1:2379",
    );
    await succeeds(machine, forced);
    await expectKept("cp other/db-1/peer.crt c", "certs/peer.key");
    await expectKept("cp other/peer-ca.crt c", "peer-ca.crt is new");
    await expectKept(
      `rm -r c; ${refresh}; cp -r other/db-1 c; mv c/peer-ca.crt c/ca.crt`,
      "deleted and created again",
    );
    await succeeds(machine, `cp -r c /srv; chown -R keelson /srv/c; ${forced} -- --certs-dir /srv/c`);
    expect(await succeeds(machine, `mv /srv/{c,d}; ${forced} -- --certs-dir /srv/d`)).toContain(
      "no longer uses /etc/keelson/certs",
    );
  },
);

variation(
  "copies remain usable: a setup file needs readable passwords, and certificates include the CA",
  async (machine) => {
    await machine.run(`keelson certs db-1; echo secret > web.password; ${setupWith("")} > apply.yaml`);
    await start(
      machine,
      "keelson --apply-file apply.yaml --certs-dir certs --client-cert-auth=false --listen-client-urls http://127.0.0.1:2379,https://127.0.0.1:2479",
    );
    await succeeds(machine, forced);
    for (const path of ["/home/admin/new", "/srv/new", "own"]) {
      await machine.run(`(cd /etc/keelson; install -m 600 web.password ${path})
      ${setupWith("")} | sed s,web.password,${path}, > apply.yaml; ${refresh}`);
      expect(await machine.run("cat /etc/keelson/apply.yaml")).toContain("web.password");
    }
    expect(await succeeds(machine, `${forced} --dry-run -- --client-cert-auth=true`)).toContain(
      "could not read /etc/keelson/own",
    );
  },
);

variation("a run applies an edited setup file whose password file was deleted", async (machine) => {
  await machine.run(`echo secret > web.password; ${setupWith("root")} > apply.yaml`);
  await start(machine, "keelson --apply-file apply.yaml");
  await succeeds(machine, `${forced}; rm web.password; ${setupWith("")} > apply.yaml; ${forced}`);
  expect(await machine.run("keelson ctl user get web")).not.toContain("root");
});

variation(
  "a socket in /run and the variables of a drop-in work after a reboot and a further run",
  async (machine) => {
    await machine.run("install -d -o admin /run/keelson; keelson keygen '/srv/a b.key'");
    await start(machine, `${asAdmin} keelson --listen-metrics-urls unix:///run/keelson/k.sock`);
    await succeeds(machine, forced);
    await machine.run(`chown keelson /srv/*.key
    printf '[Service]\\nEnvironment="KEELSON_ENCRYPTION_KEY_FILE=/srv/a b.key"\\n' > /etc/systemd/system/keelson.service.d/key.conf`);
    await machine.powerOff();
    await machine.boot();
    await machine.untilSucceeds(
      "curl -fsS --unix-socket /run/keelson/k.sock http://localhost/health; ls /var/lib/keelson/data/keyring.json",
    );
    expect((await machine.attempt(forced)).out).toStartWith("keelson.service is up to date");
  },
);

variation(
  "a change of the data directory moves the data or is refused, also while the member is stopped",
  async (machine) => {
    const reason = "belongs to a member";
    await start(machine, "keelson --data-dir data");
    await machine.run("kill $!; wait $! || true");
    await expectRefusal(machine, `${forced} -- --data-dir /srv/a`, reason);
    await start(machine, "keelson --data-dir data");
    await succeeds(machine, `${forced} -- --data-dir /srv/a`);
    await expectRefusal(machine, `${forced} -- --wal-dir /srv/wal`, reason);
    await machine.run("systemctl stop keelson; sed -i /DATA_DIR/d /etc/keelson/keelson.env");
    await expectRefusal(machine, forced, reason);
    await succeeds(machine, `mv /srv/a /var/lib/keelson/data; ${forced}; systemctl stop keelson`);
    await machine.run("sed -i s,/var/lib/keelson/data,/srv/b, /etc/keelson/keelson.env");
    await expectRefusal(machine, forced, reason);
    await machine.run("mv /var/lib/keelson/data /srv/c");
    for (const flags of ["", "--data-dir /srv/typo"])
      await expectRefusal(machine, `${forced} -- ${flags}`, "would start without its data");
    await succeeds(machine, `mv /srv/c /srv/b; ${forced} -- --data-dir /srv/b`);
  },
);

variation(
  "the service waits for a missing data directory or disk, but starts after a wipe",
  async (machine) => {
    const data = "/var/lib/keelson/data";
    await succeeds(machine, `${forced} -- --name default; keelson ctl put greeting hello`);
    await machine.run(`systemctl stop keelson; mv ${data} /srv/disk`);
    await expectNoStart(machine, `${data} does not exist`);
    await machine.run(
      `install -d -m 700 -o keelson ${data}; systemctl restart keelson; systemctl stop keelson`,
    );
    await succeeds(machine, `mount --bind /srv/disk ${data}; ${forced}`);
    await machine.powerOff();
    await machine.boot();
    await expectNoStart(machine, `${data} is not mounted`);
    await machine.run(`find ${data} -mindepth 1 -delete`);
    expect((await machine.attempt(forced)).error).toContain(`${data} is not mounted`);
    await machine.run(`mount --bind /srv/disk ${data}`);
    await machine.untilSucceeds("keelson health");
    await machine.run(`systemctl stop keelson; umount ${data}; rm -r ${data}`);
    await expectNoStart(machine, `${data} is not mounted`);
    await succeeds(machine, `${forced} -- --data-dir /srv/disk`);
  },
);

variation("a restore keeps the rotated secret, and can back up to its source", async (machine) => {
  const flags = "--peers db-1 --cluster-size 1 --cluster-secret-file cluster.secret";
  await machine.run("keelson keygen cluster.secret; keelson keygen new.secret; install -d -o 2379 /srv/b");
  await start(machine, `keelson ${flags}`);
  await machine.run("echo 'backup: {schedule: 1h, to: [/srv/b]}' | keelson apply -f -; keelson backup now");
  await expectRefusal(machine, `${install} -y -- --secure`, "with and without TLS");
  await succeeds(machine, forced);
  await machine.run(`systemctl stop keelson; cat new.secret > /etc/keelson/secrets/cluster-secret
    rm -r /var/lib/keelson/data /etc/systemd/system/keelson.service.d`);
  await expectRefusal(machine, `${forced} -- ${flags} --restore-from /srv/b`, "which may be newer");
  await succeeds(machine, `${forced} -- --restore-from /srv/b; keelson backup now`);
});

variation("a failed upgrade keeps the new release if the data already requires it", async (machine) => {
  copyFileSync(ensureReleased(), join(machine.home, "released"));
  await machine.run(
    `${addFailure}; sed -i 's/"test/"sleep 4; test/' /etc/systemd/system/keelson.service.d/fail.conf`,
  );
  await start(machine, "./released");
  expect((await machine.attempt(`${forced} -- ${failingFlags}`)).error).toContain(
    "is running with its previous settings",
  );
  expect(await machine.run("readlink /proc/$(cat default.keelson/LOCK)/exe")).toBe(
    "/usr/local/bin/keelson\n",
  );
});

variation(
  "a member that was started by hand again is taken over once the service's data is gone",
  async (machine) => {
    await succeeds(machine, `${forced} -- --name default; systemctl stop keelson`);
    await start(machine, "keelson");
    await expectRefusal(machine, forced, "both contain data");
    await succeeds(machine, `rm -r /var/lib/keelson/data; ${forced}`);
  },
);

variation(
  "a service with an unrecorded configuration file and drop-ins is upgraded and rolled back",
  async (machine) => {
    const [released, current] = ["./released", "./keelson"].map((path) => forced.replace("keelson", path));
    const dropIn = (line: string) =>
      `printf '[Service]\\n${line}\\n' > /etc/systemd/system/keelson.service.d/key.conf`;
    const settings = () => machine.run("grep -E 'TXN|COUNT|LOG_LEVEL' /etc/keelson/keelson.env");
    copyFileSync(ensureReleased(), join(machine.home, "released"));
    await machine.run(`cp /usr/local/bin/keelson .; printf 'max-txn-ops: 200\\nsnapshot-count: 999\\n' > k.yaml
    echo vault:x:900: >> /etc/group; keelson keygen /srv/key; chgrp vault /srv/key; chmod 640 /srv/key
    mkdir -p /etc/systemd/system/keelson.service.d; ${dropIn("SupplementaryGroups=vault")}`);
    await succeeds(
      machine,
      `${released} -- --config-file k.yaml --encryption-key-command 'cat \${CREDENTIALS_DIRECTORY:-/srv}/key'
    keelson ctl put greeting hello; sed -i /COUNT/d /etc/keelson/keelson.env; ${deleteRecords}
    ${released} -- --max-txn-ops 300`,
    );
    expect(await succeeds(machine, `${current} -- --hold-feature-level ${releasedLevel}`)).not.toContain(
      "warning",
    );
    expect(await succeeds(machine, `${forced} -- --config-file k.yaml`)).toContain("ignoring max-txn-ops");
    expect(await settings()).toBe("KEELSON_MAX_TXN_OPS=300\n");

    await machine.run(
      `sed -i 's/max-txn.*/log-level: warn/' k.yaml; ${dropIn("LoadCredential=key:/srv/key")}`,
    );
    expect(await succeeds(machine, `${forced} -- --config-file k.yaml`)).toContain(
      "may need LoadCredential=",
    );
    expect(await settings()).toBe("KEELSON_MAX_TXN_OPS=300\nKEELSON_LOG_LEVEL=warn\n");
    expect(await succeeds(machine, `${forced} --dry-run`)).not.toContain("warning");
    await succeeds(machine, `${released}; cmp released /usr/local/bin/keelson`);
  },
);

variationInCi(
  "the manual's commands hold the feature level, roll back, and finish the upgrade",
  async (machine) => {
    const byManual = (mark: string) => manualBlock(mark).replace("--install", "--install -y --force");
    const expectLevel = (level: number) =>
      machine.untilSucceeds(`keelson status | grep 'feature level ${level}'`);
    copyFileSync(ensureReleased(), join(machine.home, "keelson-0.8.0"));
    await succeeds(
      machine,
      `cp /usr/local/bin/keelson .; ${forced.replace("keelson", "./keelson-0.8.0")} -- --name db`,
    );
    await succeeds(
      machine,
      `${byManual("upgrade: hold")}\ncmp keelson /usr/local/bin/keelson; keelson ctl put greeting hello`,
    );
    await succeeds(machine, `${byManual("upgrade: roll back")}\ncmp keelson-0.8.0 /usr/local/bin/keelson`);
    expect(await machine.run("keelson ctl get greeting")).toBe("greeting\nhello\n");
    // The older installer has kept the variable.
    await succeeds(machine, forced.replace("keelson", "./keelson"));
    await machine.untilSucceeds("keelson status | grep 'Holding the feature level at 9'");
    await succeeds(machine, byManual("upgrade: finish"));
    await expectLevel(newestLevel);
  },
);

variation("the state directory is neither created again nor used without its disk", async (machine) => {
  const state = "/var/lib/keelson";
  await succeeds(machine, `${forced} -- --data-dir ${state}; systemctl stop keelson; mv ${state} /srv/disk`);
  await expectNoStart(machine, `${state} does not exist`);
  await machine.run(`systemctl stop keelson; mkdir ${state} /srv/new; cp -a /srv/disk ${state}/data
    mv /srv/disk /srv/new/data; mount --bind /srv/new ${state}`);
  await succeeds(machine, `${forced} -- --data-dir ${state}/data; keelson ctl put greeting hello`);
  await machine.run(`systemctl stop keelson; umount ${state}`);
  for (const flags of ["", "--restore-from /var/backups"])
    await expectRefusal(machine, `${forced} -- ${flags}`, `${state} is not mounted`);
  await expectNoStart(machine, `${state} is not mounted`);
  await machine.run(`mount --bind /srv/new ${state}; systemctl restart keelson`);
});

variation("a drop-in's password is not copied, and its overrides fail the run", async (machine) => {
  const dropIn = (lines: string) =>
    `printf '[Service]\\nEnvironment=WEB=secret\\n${lines}\\n' > /etc/systemd/system/keelson.service.d/own.conf; systemctl daemon-reload`;
  const expectFailure = async (command: string, reason: string) =>
    expect(await machine.attempt(command)).toMatchObject({ code: 1, error: expect.stringContaining(reason) });
  await machine.run(`echo 'users: [{name: web, passwordEnv: WEB}]' > /srv/apply.yaml
    echo KEELSON_MAX_TXN_OPS=200 > /srv/own.env; cp /usr/local/bin/keelson /srv`);
  await succeeds(machine, `${forced} -- --max-txn-ops 300; keelson ctl put greeting hello`);
  await machine.run(dropIn("EnvironmentFile=/srv/own.env"));
  const warnings = await succeeds(machine, `${forced} -- --apply-file /srv/apply.yaml`);
  expect(await machine.run("cat /etc/keelson/keelson.env")).not.toContain("WEB");
  expect(warnings).toContain("another value of KEELSON_MAX_TXN_OPS");
  for (const value of ["300", ""])
    await expectFailure(`${forced} -- --max-txn-ops=${value}`, "another value of KEELSON_MAX_TXN_OPS");
  await expectFailure(`${dropIn("ExecStart=\\nExecStart=/srv/keelson")}; ${forced}`, "not from /usr/local");
});

/** Requests a missing key with the token in the file `presented`. The status is 404 if the token is valid. */
const tokenGets = (status: number) =>
  `curl -so /dev/null -w '%{http_code}' -H "Authorization: Bearer $(cat presented)" http://127.0.0.1:2379/api/v1/kv/none | grep ${status}`;
const [isAccepted, isRejected] = [tokenGets(404), tokenGets(401)];
const newToken = "head -c 32 /dev/urandom | base64 | tee presented";

variation(
  "a copied admin token is disabled while its original is missing, empty or commented out",
  async (machine) => {
    await machine.run(`${newToken} > token`);
    await start(machine, "keelson --admin-token-file token");
    await succeeds(machine, `${forced}; ${isAccepted}`);
    for (const change of [
      "rm token",
      ": > token",
      "sed -i 's/^/# /' token",
      "sed -i 's/^/#/' token",
      "chmod 0 token",
    ]) {
      await machine.run(`${change}; ${refresh}`);
      await machine.untilSucceeds(isRejected);
      expect((await machine.attempt("grep -rFf presented /etc/keelson")).code).toBe(1);
      expect(await succeeds(machine, forced)).toContain("the admin token is disabled");
      await machine.run(
        `systemctl restart keelson; ${isRejected}; rm -f token; ${newToken} > token; ${refresh}`,
      );
      await machine.untilSucceeds(isAccepted);
    }
  },
);

variation(
  "an admin token that is mounted by itself is disabled when its file is moved or deleted",
  async (machine) => {
    await machine.run(`${newToken} > /srv/source; touch token; mount --bind /srv/source token`);
    await start(machine, "keelson --admin-token-file token");
    await machine.run(`${isAccepted}; mv /srv/source /srv/old`);
    await machine.untilSucceeds(isRejected);
    await machine.run("mv /srv/old /srv/source");
    await machine.untilSucceeds(isAccepted);
    await machine.run("rm /srv/source; cmp presented token");
    await machine.untilSucceeds(isRejected);
    await machine.run("kill $!; wait $! || true");
    await start(machine, "keelson --admin-token-file token");
    await machine.run(isRejected);
    await expectRefusal(machine, forced, "token does not exist");
  },
);

variation("an edited copy of the admin token is disabled with its original", async (machine) => {
  await machine.run(`${newToken} > token`);
  await start(machine, "keelson --admin-token-file token");
  await succeeds(machine, `${forced}; ${newToken} > /etc/keelson/secrets/token; ${refresh}`);
  await machine.untilSucceeds(isAccepted);
  await machine.run(`mv token away; systemctl restart keelson; ${isRejected}`);
  // Editing the copy revoked the first token, so restoring the original file must not enable it again.
  await machine.run(`mv away token; cp token presented; systemctl restart keelson; ${isRejected}`);
  await succeeds(machine, `${newToken} > token; ${forced} -- --admin-token-file token; ${isAccepted}`);
});

variation("the status warns when the host moves a key that is mounted by itself", async (machine) => {
  await machine.run("keelson keygen /srv/source; touch signing; mount --bind /srv/source signing");
  await start(machine, "keelson --auth-token jwt,sign-method=HS256,priv-key=signing");
  const statusSays = (text: string) =>
    machine.untilSucceeds(`curl -s http://127.0.0.1:2379/api/v1/overview | grep '${text}'`);
  await statusSays("a restart requires are in place");
  await machine.run("mv /srv/source /srv/old; keelson keygen /srv/source");
  await statusSays("deleted or replaced the token signing key");
  await machine.run("mv /srv/old /srv/source");
  await statusSays("a restart requires are in place");
});

async function installWithToken(machine: SystemdMachine): Promise<void> {
  await machine.run(`${newToken} > token`);
  await start(machine, "keelson --admin-token-file token");
  await succeeds(machine, forced);
}

variation("access can be restored after any change to the admin token's copy", async (machine) => {
  const copy = '"$(. /etc/keelson/keelson.env; echo $KEELSON_ADMIN_TOKEN_FILE)"';
  const renew = `${newToken} > token; ${refresh}; ${forced} -- --admin-token-file token`;
  await installWithToken(machine);
  for (const change of [
    `rm ${copy}`,
    `: > ${copy}; : > token`,
    `rm token; ${refresh}; ${newToken} >> ${copy}`,
    `${newToken} > ${copy}; rm token; keelson keygen token; ${refresh}; ${forced} -- --admin-token-file token`,
  ]) {
    await succeeds(machine, `${change}; systemctl reset-failed; systemctl restart keelson; ${isRejected}`);
    await succeeds(machine, renew);
    await machine.untilSucceeds(isAccepted);
  }
});

variation("neither an installation nor a broken link delays a change of the admin token", async (machine) => {
  await installWithToken(machine);
  await machine.run(`ln -s /none /etc/keelson/old.crt; mkfifo keys
    (script -qfec 'keelson init systemd --install --force -- --max-txn-ops 300' /dev/null <>keys >prompt 2>&1 &)`);
  await machine.untilSucceeds("grep Continue prompt");
  await machine.run(`${newToken} > token; ${refresh}; cmp token /etc/keelson/secrets/token
    test ! -s /run/keelson-install/outdated-copies`);
  await machine.run("echo y > keys");
  await machine.untilSucceeds("grep 'is in sync' prompt");
  // The installer holds this lock while it waits for the member.
  const refreshLocked = `flock /run/keelson-install/LOCK ${refresh}`;
  await machine.run(`${newToken} > token; ${refreshLocked}`);
  await machine.untilSucceeds(isAccepted);
  await machine.run(`rm token; ${refreshLocked}`);
  await machine.untilSucceeds(isRejected);
});

variation(
  "an admin token that is replaced by its predecessor during an installation is revoked",
  async (machine) => {
    await installWithToken(machine);
    await machine.run(`cp token first; ${newToken} > token; flock /run/keelson-install/LOCK ${refresh}`);
    await machine.untilSucceeds(isAccepted);
    await machine.run(`cp first token; systemctl restart keelson; ${isRejected}`);
  },
);

variation("the admin token is revoked even if the environment file is invalid", async (machine) => {
  await installWithToken(machine);
  await machine.run(`cp /etc/keelson/keelson.env valid; echo 'BROKEN="' >> /etc/keelson/keelson.env
    rm token; ${refresh}; grep '^#disabled-' /etc/keelson/secrets/token; cp valid /etc/keelson/keelson.env`);
  await machine.untilSucceeds(isRejected);
});
