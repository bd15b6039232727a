/** `keelson init systemd --install` for a standby. */
import { expect } from "bun:test";
import { isFullLevel } from "../../tools/level";
import { isolatedTest } from "../containers/isolation";
import { expectRefusal, install } from "./installing";
import { ensureSiteTools, startSite, type SystemdMachine } from "./site";

const forced = `${install} -y --force`;
const refresh = "systemctl start keelson-copies";
const ready = "and is ready. To see whether it follows the source";
const hasValue = (value: string) => `keelson ctl get greeting | grep ${value}`;

isolatedTest(
  import.meta.path,
  "a standby is installed before its source runs, takes only valid renewals, and needs no files after a promotion",
  async () => {
    await using site = await startSite();
    const machine = await site.add("db-1");
    const url = "https://db-1:2479";
    // With --standby-cert, the source's passwords work only over TLS.
    const own = "https://127.0.0.1:2379";
    const flags = `--cert-file /srv/own/db-1/server.crt --key-file /srv/own/db-1/server.key --listen-client-urls ${own} --advertise-client-urls ${own} --standby-of ${url} --standby-cacert certs/ca.crt --standby-cert certs/client.crt --standby-key certs/client.key --standby-user root --standby-password-file password`;
    await machine.run(
      "keelson certs db-1; echo old > password; keelson certs db-1 --dir /srv/own; chmod -R a+rX /srv/own",
    );
    await expectRefusal(machine, `${forced} -- ${flags.replace("client.key", "typo.key")}`, "ENOENT");
    expect(await machine.run(`${forced} -- ${flags}`)).toContain(ready);

    await machine.run(`cp -r /etc/keelson/secrets before; cp certs/db-1/server.crt certs/client.crt
      echo invalid > certs/ca.crt; : > password; ${refresh}; diff -r before /etc/keelson/secrets`);
    expect((await machine.run("cat /run/keelson-install/outdated-copies")).split(", ")).toHaveLength(4);

    // The source accepts none of the files that were installed.
    await machine.run(`rm -r certs; keelson certs db-1; echo new > password; ${refresh}; mkdir /srv/source
      echo '{authentication: true, users: [{name: root, roles: [root], passwordFile: password}]}' > source.yaml`);
    await machine.start(`keelson --data-dir /srv/source --apply-file source.yaml --listen-peer-urls http://127.0.0.1:2480 \
      --listen-client-urls https://0.0.0.0:2479 --advertise-client-urls ${url} --client-cert-auth \
      --cert-file certs/db-1/server.crt --key-file certs/db-1/server.key --trusted-ca-file certs/ca.crt`);
    await machine.run("export ETCDCTL_USER=root:new");
    await machine.untilSucceeds(`keelson ctl --endpoints ${url} --certs-dir certs put greeting hello`);
    await machine.run(`export ETCDCTL_ENDPOINTS=${own} ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true`);
    await machine.untilSucceeds(hasValue("hello"));

    await machine.run(`kill $!; wait $! || true; keelson migrate --release -y
      rm -r certs password /etc/keelson/secrets/*`);
    expect(await machine.attempt(`${forced} -- --log-level warn`)).toMatchObject({
      code: 0,
      out: expect.stringContaining("Restart keelson.service"),
      error: expect.stringContaining("after a promotion, remove the --standby-* flags"),
    });
    await machine.run(
      `${hasValue("hello")}; keelson ctl put greeting promoted; test ! -s /run/keelson-install/outdated-copies`,
    );
  },
  ensureSiteTools,
);

if (isFullLevel)
  isolatedTest(
    import.meta.path,
    "the members of an unhealthy standby are restarted without --force, before the first copy and after the loss of the source",
    async () => {
      await using site = await startSite();
      const machines: SystemdMachine[] = [];
      for (const name of ["db-1", "db-2", "db-3"]) machines.push(await site.add(name));
      const [first] = machines as [SystemdMachine];
      const url = "http://db-1:2479";
      await first.run(
        "keelson keygen cluster.secret; for host in db-2 db-3; do scp cluster.secret $host:; done",
      );
      const outputs: string[] = [];
      for (const machine of machines)
        outputs.push(
          await machine.run(
            `${install} -y -- --peers db-1,db-2,db-3 --cluster-secret-file cluster.secret --standby-of ${url}`,
          ),
        );
      expect(outputs[0]).toContain("Set up any remaining machines, with the same --standby-* flags");
      const restartAll = async (level: string) => {
        await first.untilSucceeds("curl -s http://127.0.0.1:2379/health | grep STANDBY");
        await first.untilSucceeds("keelson status --safe-to-stop db-1");
        for (const machine of machines)
          expect(await machine.run(`${install} -y -- --log-level ${level}`)).toContain(ready);
      };
      await restartAll("warn");

      await first.start(`keelson --data-dir /srv/source --listen-peer-urls http://127.0.0.1:2480 \
        --listen-client-urls http://0.0.0.0:2479 --advertise-client-urls ${url}`);
      await first.untilSucceeds(`keelson ctl --endpoints ${url} put greeting hello`);
      await first.untilSucceeds(`${hasValue("hello")} && curl -fs http://127.0.0.1:2379/health`);
      await first.run("kill $!; wait $! || true");
      await restartAll("info");
      await first.run(hasValue("hello"));
    },
    ensureSiteTools,
  );
