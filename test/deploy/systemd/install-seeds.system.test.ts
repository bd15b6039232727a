/** Installs and reconfigures the members of `scenario.ts` under the real systemd. `KEELSON_INSTALL_SEEDS=1..100` selects them. */
import { expect } from "bun:test";
import { copyFileSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { variableOf } from "../../../src/command/init/service/settings";
import { ensureDebianProgram, ensureStrace } from "../../tools/install";
import { kmsPluginTool } from "../../tools/kms";
import { startS3Mock } from "../../tools/s3-mock";
import { isolatedTest } from "../containers/isolation";
import { gateway } from "../containers/network";
import { addAdmin, addFailure, expectNoStart, install, stateOf } from "./installing";
import { bucketPort, scenarioOf, stock, stockScript } from "./scenario";
import { ensureSiteTools, startSite, type SystemdMachine } from "./site";

const [firstSeed, lastSeed = firstSeed] = (process.env["KEELSON_INSTALL_SEEDS"] ?? "1..10")
  .split("..")
  .map(Number);

const stateDirectory = "/var/lib/keelson";

/** Resolves with what happened in each run. */
async function play(machine: SystemdMachine, seed: number): Promise<string[]> {
  const { first, beginning, start, runs, credentials } = scenarioOf(seed);
  const run = (script: string) => machine.run(`{ ${script || ":"}\n} 2>&1`);
  const ctl = `keelson ctl ${credentials} --endpoints https://db-1:2379`;
  // REST is on the second port if the listeners are separate.
  const backUpNow = `keelson backup now ${credentials} --endpoints https://127.0.0.1:2378,https://127.0.0.1:2379`;
  const backUp = `${backUpNow} || ${backUpNow} --token-file ${stock}/token`;
  let keys = "";
  async function expectServing(): Promise<void> {
    expect(await run(`${ctl} get --prefix key/ --print-value-only`)).toBe(keys);
    await run(`${ctl} put key/${1_000 + keys.length} ${keys.length}`);
    keys += `${keys.length}\n`;
  }
  const foreignFiles = () =>
    run(
      `find /srv /home /var/tmp \\( -name foreign -o -name '*.key' -o -name '*.pem' \\) -printf '%p %U %G %m\\n' 2>/dev/null | sort`,
    );
  const settings = () => run("cat /etc/keelson/keelson.env || true");

  await run([addAdmin, addFailure, stockScript, first.preparation].join("\n"));
  if (beginning !== "new") {
    await machine.start(start);
    await machine.untilSucceeds(`${ctl} get key || { tail -3 /var/terminal.log; false; }`);
    await expectServing();
    await machine.untilSucceeds(backUp);
    if (beginning === "stopped") await run("kill $!; wait $! || true");
  }
  const events: string[] = [];
  for (const { preparation, flags, outcome, interruption, renewed } of runs) {
    await run(preparation);
    const before = {
      state: await stateOf(machine),
      foreign: await foreignFiles(),
      settings: await settings(),
    };
    const command = `${install} -y --force -- ${flags}`;
    const preview = await machine.attempt(command.replace("-y", "--dry-run"));
    expect(preview.code !== 0, `${command}\n${preview.error}`).toBe(outcome === "refused");
    expect(await stateOf(machine)).toBe(before.state);
    if (interruption !== undefined && (await machine.attempt(`${interruption} ${command}`)).code === 137)
      events.push("interrupted");
    const { code, out, error } = await machine.attempt(command);
    expect(code === 0, `${command}\n${out}${error}${machine.log().slice(-1_500)}`).toBe(
      outcome === "installed",
    );
    expect(await foreignFiles()).toBe(before.foreign);
    events.push(outcome);
    if (outcome === "refused") {
      expect(await stateOf(machine)).toBe(before.state);
      continue;
    }
    if (interruption === undefined) expect(out).toStartWith(preview.out.replace(/Dry run.*\n/, ""));
    if (outcome === "returned") {
      expect(error).toContain("is running with its previous settings");
      expect(await settings()).toBe(before.settings);
    }
    await expectServing();
    if (outcome === "installed") {
      for (const original of Object.values(renewed)) await run(`echo >> '${original}'`);
      await run("systemctl restart keelson");
      await expectServing();
      for (const [flag, original] of Object.entries(renewed))
        await run(
          `cmp '${original}' "$(. /etc/keelson/keelson.env; echo "$${variableOf(flag)}")" || grep -F "$(realpath -s '${original}')" /run/keelson-install/outdated-copies`,
        );
    }
    await machine.untilSucceeds(backUp);
  }
  if (first.flags.startsWith("--config-file")) {
    await run(`${install} -y --force -- --bcrypt-cost 5`);
    const before = await settings();
    await run(`${install} -y --force -- ${first.flags}`);
    expect(await settings()).toBe(before);
    const file = first.flags.replace("--config-file=", "");
    await run(`cp ${file} unedited; cp ${stock}/jwt.key signing
      sed -i 's|}$|,"auth-token":"jwt,sign-method=HS256,priv-key=signing"}|' ${file}; ${install} -y --force -- ${first.flags}
      sed 's|,"auth-token":"[^"]*"||' unedited > ${file}; ${install} -y --force -- ${first.flags}`);
    expect(await settings()).not.toContain("KEELSON_AUTH_TOKEN=");
    events.push("repeated its configuration file");
  }
  if (seed % 3 === 2) {
    // systemd creates a missing state directory, which must not pass for a wiped one when the data is moved away below.
    await run(`systemctl stop keelson; (. /etc/keelson/keelson.env; data=$(realpath "$KEELSON_DATA_DIR")
      wal=\${KEELSON_WAL_DIR:+$(realpath "$KEELSON_WAL_DIR")}
      find "$data" -mindepth 1 -maxdepth 1 ! -name foreign -exec mv -t ${stateDirectory} {} +
      ${install} -y --force -- --data-dir ${stateDirectory} --wal-dir="\${wal/#"$data/"/${stateDirectory}/}")`);
    await expectServing();
    events.push("moved into the state directory");
  }
  if (seed % 4 === 1) {
    await run(`printf 'KEELSON_SNAPSHOT_COUNT=999\\nWEB=secret\\n' > /srv/own.env
      echo 'users: [{name: web, passwordEnv: WEB}]' > /srv/own.yaml
      printf '[Service]\\nEnvironmentFile=/srv/own.env\\n' > /etc/systemd/system/keelson.service.d/own.conf; systemctl daemon-reload`);
    const { error } = await machine.attempt(
      `${install} -y --force -- --snapshot-count 500 --apply-file /srv/own.yaml`,
    );
    expect(error).toContain("another value of KEELSON_SNAPSHOT_COUNT");
    expect(await settings()).not.toContain("WEB=");
    events.push("got a drop-in");
  }
  if (seed % 2 === 0) {
    // The data remains visible without its mount, as an old copy would.
    const disk = await run(
      `(. /etc/keelson/keelson.env; realpath "$KEELSON_DATA_DIR" | sed 's,keelson/data$,keelson,')`,
    ).then((out) => out.trim());
    await run(`systemctl stop keelson; mount --bind '${disk}' '${disk}'; ${install} -y --force
      systemctl stop keelson; umount '${disk}'`);
    await expectNoStart(machine, "is not mounted");
    for (const flags of ["", "--restore-from /var/backups --restore-from-file= --prevent-empty-start="])
      expect((await machine.attempt(`${install} -y --force -- ${flags}`)).error).toContain("is not mounted");
    await run(
      "systemctl stop keelson; sed -i /findmnt/d /etc/systemd/system/keelson.service.d/*; systemctl daemon-reload",
    );
    events.push("lost its disk");
  }
  await run(
    `systemctl stop keelson; (. /etc/keelson/keelson.env; mv "$(realpath "$KEELSON_DATA_DIR")"{,.moved})`,
  );
  if (!/PREVENT_EMPTY_START|RESTORE_FROM/.test(await settings()))
    await expectNoStart(machine, "does not exist");
  expect((await machine.attempt(`(cd /; ${install} -y --force)`)).error).toContain(
    "would start without its data",
  );
  expect(machine.log()).not.toMatch(/EROFS|EACCES|EPERM|permission denied/i);
  return events;
}

for (let seed = firstSeed!; seed <= lastSeed!; seed++)
  isolatedTest(
    import.meta.path,
    `seed ${seed}: each run changes nothing, or ends with a member that serves its keys, restarts and takes a backup`,
    async () => {
      await using site = await startSite();
      using bucket = startS3Mock({ pageKeys: 1_000 });
      const forwarder = createServer((socket) => {
        const upstream = connect(Number(new URL(bucket.endpoint).port), "127.0.0.1");
        for (const side of [socket, upstream]) side.on("error", () => socket.destroy());
        socket.pipe(upstream).pipe(socket);
      });
      forwarder.listen(bucketPort, gateway).unref();
      const machine = await site.add("db-1");
      copyFileSync(kmsPluginTool.ensure(), join(machine.root, "bin/kms-plugin"));
      console.log(`seed ${seed}: ${(await play(machine, seed)).join(", ")}`);
      await machine.powerOff();
      rmSync(machine.root, { recursive: true });
    },
    () => {
      ensureSiteTools();
      ensureStrace();
      ensureDebianProgram("openssl");
      kmsPluginTool.ensure();
    },
  );
