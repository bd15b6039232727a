import { expect, test } from "bun:test";
import { chmodSync, chownSync, cpSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { deploymentFiles } from "../../../src/deploy/files";
import { ensureDebianProgram, ensureStrace, runToEnd } from "../../tools/install";
import { manualPath } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import { keelsonImage } from "../containers/image";
import { isolatedTest } from "../containers/isolation";
import { startNetwork } from "../containers/network";
import { runShell } from "../manual-shell";
import { allowedSystemCalls, Machine, settingsOf } from "./machine";

const unit = deploymentFiles("systemd").get("keelson.service")!;
const names = ["keelson-1", "keelson-2", "keelson-3"];

test("systemd accepts the unit, and rates its exposure at 2.0 of 10 or less", () => {
  const analyze = ensureDebianProgram("systemd-analyze");
  const path = join(scratchDir("unit"), "keelson.service");
  // `verify` requires that the program exists.
  writeFileSync(path, unit.replace("=/usr/local/bin/keelson\n", `=${process.execPath}\n`));
  // An unknown setting is only a warning.
  expect(runToEnd(["sh", "-c", '"$0" verify --man=no "$1" 2>&1', analyze, path])).not.toContain(
    "keelson.service",
  );
  expect(runToEnd([analyze, "security", "--offline=yes", "--threshold=20", path])).toContain(
    "Overall exposure",
  );
  expect(settingsOf(unit, "MemoryDenyWriteExecute")).toEqual([]);
});

isolatedTest(
  import.meta.path,
  "three machines, one with late secrets, form a cluster and take a backup within the unit's restrictions",
  async () => {
    const shell = { cwd: scratchDir("admin"), path: manualPath() };
    const printed = await runShell("keelson init systemd keelson", shell);
    const install = printed.match(/^ +(?:install|system).*/gm)!.join("\n");
    await runShell(
      `keelson keygen keelson/secrets/master-key
      keelson keygen --age key.txt
      sed -i '/ENCRYPTION_KEY_FILE/s/^#//' keelson/keelson.env
      echo "KEELSON_BACKUP_RECIPIENT=$(grep -o 'age1.*' key.txt)" >> keelson/keelson.env`,
      shell,
    );

    const backups = scratchDir("backups");
    chmodSync(backups, 0o755);
    mkdirSync(join(backups, "keelson"));
    chownSync(join(backups, "keelson"), 2379, 2379);
    const shared = {
      "/usr/local/bin": join(keelsonImage().directory, "usr/local/bin"),
      "/var/backups": backups,
    };
    const addresses: Record<string, string> = {};
    const network = await startNetwork({ addresses, services: {} });
    const allowedCalls = allowedSystemCalls(unit);
    expect(["flock", "setuid"].map((name) => allowedCalls.includes(name))).toEqual([true, false]);
    const machines: Machine[] = [];
    for (const hostname of names) {
      const host = await network.addHost({ hostname });
      addresses[hostname] = host.address;
      const machine = new Machine(host, shared);
      const cwd = scratchDir("copy");
      cpSync(join(shell.cwd, "keelson"), cwd, { recursive: true });
      const script = `systemctl() { :; }\n${install}`;
      await runShell(script, { cwd, path: "/usr/bin:/bin", wrapper: machine.enter() });
      const move = (from: string, to: string) =>
        runShell(`mv /etc/keelson/${from} /etc/keelson/${to}`, {
          cwd,
          path: "/usr/bin:/bin",
          wrapper: machine.enter(),
        });
      const isLate = machines.length === 0;
      if (isLate) await move("secrets", "late");
      machine.start(allowedCalls);
      if (isLate) {
        await until("the member exits", () => machine.exitCodes.length > 0);
        expect(machine.exitCodes[0]).toBe(2);
        await move("late", "secrets");
      }
      machines.push(machine);
    }
    for (const machine of machines) await machine.ready();
    const admin = new Machine(await network.addHost({ hostname: "admin" }), {});
    await until("a backup is complete", async () => {
      await Bun.sleep(200);
      const metrics = await (await fetch(`http://${addresses["keelson-1"]}:2381/metrics`)).text();
      const isEncrypted = metrics.includes('keelson_encryption_state{state="encrypted"} 1');
      return isEncrypted && /^keelson_snapshot_last_success_timestamp_seconds\S* [1-9]/m.test(metrics);
    });
    expect(readdirSync(join(backups, "keelson"))).not.toBeEmpty();
    const client = `keelson ctl put greeting hello --endpoints ${names.join()} --cacert keelson/secrets/ca.crt \
      --user "root:$(cat keelson/secrets/root-password)"`;
    expect(await runShell(client, { ...shell, wrapper: admin.enter() })).toStartWith("OK\n");

    for (const machine of machines) {
      expect(await machine.stop()).toBe(0);
      const calls = new Set(machine.trace().match(/(?<=^\d+ +)(?:socket\(\w+|\w+(?=\())/gm));
      const families = settingsOf(unit, "RestrictAddressFamilies")[0]!.split(" ");
      const sockets = new Set(families.map((family) => `socket(${family}`));
      expect(calls).toContain("socket(AF_INET");
      expect([...calls].filter((call) => !sockets.has(call))).toEqual([]);
      const missingSecret = /^.*cluster-secret: ENOENT.*$/gm;
      expect(machine.log().search(missingSecret) >= 0).toBe(machine === machines[0]);
      expect(machine.log().replaceAll(missingSecret, "")).not.toMatch(/"level":"error"|EROFS|EACCES|EPERM/);
    }
    network.stop();
  },
  () => {
    ensureStrace();
    ensureDebianProgram("curl");
    ensureDebianProgram("systemd-analyze");
  },
);
