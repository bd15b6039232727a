/** `keelson init systemd --install` under the real systemd, away from the manual's path. */
import { expect } from "bun:test";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonVersion } from "../../../src/base/version";
import { ensureReleased } from "../../tools/released";
import { isolatedTest } from "../containers/isolation";
import { gateway } from "../containers/network";
import { expectRefusal, install } from "./installing";
import { ensureSiteTools, startSite, type SystemdMachine } from "./site";

const secure = "--cluster-secret-file cluster.secret --secure";
const single = `--peers db-1 --cluster-size 1 ${secure}`;
const ctl = "keelson ctl --cluster-secret-file cluster.secret";
const greeting = "greeting\nhello\n";

isolatedTest(
  import.meta.path,
  "a member keeps its settings, keys and passwords through an interrupted move and a reboot, and refusals change nothing",
  async () => {
    await using site = await startSite();
    const machine = await site.add("db-1");
    await expectRefusal(machine, `${install} -y`, "no member is running");
    await machine.run(`keelson keygen cluster.secret; keelson keygen master.key; echo from-file > root.password
      echo 'users: [{name: root, passwordFile: root.password}, {name: web, passwordEnv: WEB, roles: [root]}]' > apply.yaml
      echo '{election-timeout: 1200, wal-dir: raft}' > keelson.yaml; mkdir /srv/backups; touch /srv/backups/other.tar
      keelson keygen other.secret`);
    const password = `'a "b" $c\\d'`;
    await machine.start(
      `env WEB=${password} KEELSON_ENCRYPTION_KEY_FILE=master.key keelson ${single} --apply-file apply.yaml --config-file keelson.yaml`,
    );
    await machine.untilSucceeds(`${ctl} put greeting hello`);

    const forced = `${install} -y --force`;
    await expectRefusal(machine, `${install} -y`, "Not safe to stop db-1");
    await expectRefusal(machine, `${install} --force`, "confirmation required");
    await expectRefusal(machine, `${forced} -- --secure=false`, "--secure");
    await expectRefusal(machine, `${forced} -- --wal-dir other-raft`, "but the service would use");
    await expectRefusal(machine, `${forced} -- --log-outputs member.log`, "could not write to");
    await expectRefusal(machine, `${forced} -- ${single} --data-dir /srv`, "not a Keelson data directory");
    await expectRefusal(machine, `${forced} -- ${single} --data-dir other`, "but the service would use");
    await expectRefusal(machine, `(cd /; ${forced} -- --name a)`, "in its working directory");
    await expectRefusal(machine, `${forced} -- --name db-2 --data-dir default.keelson`, "is named db-1");
    await expectRefusal(
      machine,
      `${forced} -- --cluster-secret-file other.secret`,
      "running member's secret",
    );
    await expectRefusal(machine, `${forced} -- --encryption-key-file other.secret`, "master key");
    await expectRefusal(
      machine,
      `${forced} -- --listen-client-urls https://${gateway}:2379`,
      "EADDRNOTAVAIL",
    );
    await expectRefusal(machine, `${forced} -- --listen-metrics-urls http://127.0.0.1:81`, "privileged port");
    await machine.run(`echo 'backup: {schedule: 1h, to: [/srv/backups], recipients: []}' |
      keelson apply -f - --cluster-secret-file cluster.secret 2>&1 | grep -e --prevent-empty-start=/srv/backups`);
    await expectRefusal(machine, forced, "could not write to /srv/backups");
    await machine.untilSucceeds("keelson backup status --cluster-secret-file cluster.secret");
    await machine.run("chown 2379 /srv/backups");
    const plan = await machine.run(`${forced} --dry-run; [ ! -e /etc/keelson ]`);
    expect(plan).toContain("Move /home/admin/default.keelson to /var/lib/keelson/data");
    expect(plan).toContain("WEB=***");

    // The command is killed when it has stopped the member, and begins to copy.
    await machine.run(`printf '#!/bin/sh\\nkill -KILL $PPID; exit 1' > /usr/local/bin/cp
      chmod +x /usr/local/bin/cp`);
    expect((await machine.attempt(forced)).code).toBe(137);
    await machine.run("rm /usr/local/bin/cp");
    expect(await machine.run(`(cd /; ${install} -y)`)).toEndWith("and is in sync.\n");
    expect(await machine.run("ls -d default.keelson* raft* 2>/dev/null || true")).toBe("");
    expect(
      await machine.run("find /etc/keelson -type f -perm /007; grep ELECTION /etc/keelson/keelson.env"),
    ).toBe("KEELSON_ELECTION_TIMEOUT=1200\n");
    expect(JSON.parse(await machine.run(`${install} -w json -- ${single} --wal-dir raft`))).toMatchObject({
      steps: [],
      inSync: true,
    });

    await machine.powerOff();
    await machine.boot();
    await machine.untilSucceeds(`${ctl} get greeting`);
    for (const login of ["root:from-file", `web:${password}`])
      expect(await machine.run(`curl -fsk -u ${login} https://db-1:2379/api/v1/kv/greeting`)).toBe("hello");
    await machine.run(
      "keelson backup now --cluster-secret-file cluster.secret; cat cluster.secret >> other.secret",
    );
    await expectRefusal(
      machine,
      `${forced} -- --cluster-secret-file other.secret`,
      "differs from the installed",
    );
    await expectRefusal(machine, `${forced} -- --data-dir /srv/new`, "but the service would use");
    await machine.run("echo KEELSON_LOG_LEVEL=loud >> /etc/keelson/keelson.env");
    await expectRefusal(machine, forced, "KEELSON_LOG_LEVEL");
    await machine.run("sed -i /loud/d /etc/keelson/keelson.env");
    expect(await machine.run(forced)).toContain("1. Restart keelson.service");
    expect(machine.log()).not.toMatch(/EROFS|EACCES|EPERM/);

    await expectRefusal(
      machine,
      `${forced} -- --encryption-key-file= --encryption-key-command 'echo none'`,
      "invalid key",
    );
    await machine.run("cp master.key /run/");
    const moveKey = `${forced} -- --encryption-key-command= --encryption-key-file /run/master.key`;
    await expectRefusal(machine, moveKey, "could not read /run/master.key");
    await machine.run(`chown keelson /run/master.key; ${moveKey}`);
    expect(await machine.run(`${ctl} get greeting`)).toBe(greeting);
  },
  ensureSiteTools,
);

isolatedTest(
  import.meta.path,
  "members of the last release with their own certificates and disks become services of this release, but not while one is down",
  async () => {
    await using site = await startSite();
    const machines: SystemdMachine[] = [];
    for (const name of ["db-1", "db-2", "db-3"]) machines.push(await site.add(name, ensureReleased()));
    const [first, second, third] = machines as [SystemdMachine, SystemdMachine, SystemdMachine];
    await first.run("keelson certs db-1 db-2 db-3; for host in db-2 db-3; do scp -r certs $host:; done");
    const flags = `--peers db-1,db-2,db-3 --certs-dir certs --client-cert-auth=false`;
    for (const machine of machines) {
      await machine.run("mkdir '/srv/fast disk'; ln -s '/srv/fast disk' default.keelson");
      await machine.start(`keelson ${flags}`);
      copyFileSync(site.executable, join(machine.home, "keelson"));
    }
    const client = "keelson ctl --cacert certs/ca.crt";
    await third.untilSucceeds(`${client} put greeting hello`);
    await third.run(`${client} user add root:pw; ${client} auth enable`);
    await third.run("kill $!; wait $! || true");
    const upgrade = `sudo ./keelson init systemd --install -y --user root:pw -- ${flags}`;
    await expectRefusal(first, upgrade, "db-3 is unreachable");
    for (const machine of [third, first, second]) {
      expect(await machine.run(upgrade)).toEndWith("and is in sync.\n");
      expect(await machine.run("keelson version")).toContain(keelsonVersion);
      expect(await machine.run(`${client} --user root:pw get greeting`)).toBe(greeting);
      expect(await machine.run("find /etc/keelson -name '*ca.key'; ls /var/lib/keelson")).toBe("");
      expect(await machine.run(upgrade)).toStartWith("keelson.service is up to date.");
    }
  },
  () => {
    ensureSiteTools();
    ensureReleased();
  },
);
