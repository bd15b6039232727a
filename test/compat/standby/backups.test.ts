/** The times in a standby's history and backups, and clusters that are recovered from those backups. */
import { expect, test } from "bun:test";
import { statSync } from "node:fs";
import { join } from "node:path";
import { arrivalToleranceMs } from "../../../src/state/standby/delays";
import { backupStatus, setSchedule, untilArchived, untilBackedUp } from "../../tools/backups";
import { scratchDir, startKeelson } from "../../tools/server";
import { put, quickEtcd, Stage, valuesOf } from "../migration/support";
import { RecordingProxy } from "./proxy";
import {
  contentsOf,
  expectInSync,
  keelson,
  outcomeOf,
  putMany,
  startStandby,
  untilCaughtUp,
} from "./support";

async function backedUpStandby(stage: Stage) {
  const etcd = await stage.own(quickEtcd());
  const proxy = stage.use(await RecordingProxy.start(etcd.url));
  const standby = await startStandby(stage, proxy.url);
  const backups = scratchDir("backups");
  expect((await setSchedule(standby.url, { when: "daily", to: [backups], logInterval: "1s" })).ok).toBe(true);
  await untilBackedUp(standby.url);
  const fetchSnapshot = (...point: string[]) =>
    keelson(stage, "snapshot", "fetch", backups, join(scratchDir("fetched"), "db"), "-w", "json", ...point);
  return { source: stage.client(etcd.url), proxy, standby, backups, fetchSnapshot };
}

test("history and restores refuse the times at which the standby was behind", async () => {
  await using stage = new Stage();
  const { source, proxy, standby, fetchSnapshot } = await backedUpStandby(stage);
  const read = (time: string) =>
    keelson(stage, "ctl", "get", "key", "--rev", time, `--endpoints=${standby.url}`);
  await put(source, "key", "early");
  for (let round = 0; round < 2; round++) await untilCaughtUp(standby);
  const inSync = new Date().toISOString();
  await untilCaughtUp(standby);
  proxy.cut();
  const cutAtMs = Date.now();
  await put(source, "key", "late");
  await Bun.sleep(arrivalToleranceMs + 3_000);
  const behind = new Date().toISOString();
  await untilArchived(standby.url);
  expect((await backupStatus(standby.url)).destinations[0]!.recoveryPointAgeMs).toBeGreaterThan(
    Date.parse(behind) - cutAtMs,
  );
  expect(await fetchSnapshot().output()).toContain("it has all writes only up to");
  await read(behind).says("the standby was behind");

  proxy.reconnect();
  await untilCaughtUp(standby);
  await untilArchived(standby.url);
  await read(behind).says("the standby was behind");
  expect(await fetchSnapshot("--to-time", behind).refusal()).toContain("is revision 2, from");
  expect(await read(inSync).output()).toBe("key\nearly\n");
  expect(await fetchSnapshot("--to-time", inSync).result()).toMatchObject({ revision: 2 });
  const { versions } = (await (await fetch(`${standby.url}/api/v1/history/key`)).json()) as {
    versions: { time?: string }[];
  };
  expect(versions.map(({ time }) => time !== undefined)).toEqual([false, true]);
  expect(await (await fetch(`${standby.url}/ui/key/history?k=key`)).text()).toContain("(received late)");
});

test("a cluster that is recovered from a standby's backups is writable, unless it has the flag", async () => {
  await using stage = new Stage();
  const { source, proxy, standby, backups, fetchSnapshot } = await backedUpStandby(stage);
  // These arrive in one batch.
  proxy.cut();
  await putMany(source, "key/", 10);
  proxy.reconnect();
  await untilCaughtUp(standby);
  await untilArchived(standby.url);
  await standby.kill();
  expect(await fetchSnapshot("--to-revision", "5").result()).toMatchObject({ revision: 5 });

  const flags = [`--restore-from=${backups}`, "--backup-schedule=off"];
  const writable = stage.client(
    (await stage.own(startKeelson({ flags: [...flags, "--restore-to-revision=3"] }))).url,
  );
  await put(writable, "own");
  expect(Object.keys(await valuesOf(writable))).toEqual(["key/0", "key/1", "own"]);
  expect((await contentsOf(writable)).revision).toBeGreaterThan(1e9);

  await put(source, "later");
  const recovered = await startStandby(stage, proxy.url, flags);
  const copy = stage.client(recovered.url);
  expect(await outcomeOf(put(copy, "own"))).toContain("read-only standby");
  await expectInSync(recovered, copy, source);
  expect(proxy.snapshots).toBe(1);
});

test("a snapshot that is fetched from a standby's backups omits the history", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const source = stage.client(etcd.url);
  const value = "v".repeat(100_000);
  for (let round = 0; round < 20; round++) await put(source, "key", value);
  const standby = await startStandby(stage, etcd.url);
  await untilCaughtUp(standby);
  const backups = scratchDir("backups");
  await setSchedule(standby.url, { when: "daily", to: [backups], logInterval: "1s" });
  await untilBackedUp(standby.url);
  await put(source, "key", value);
  await untilCaughtUp(standby);
  await untilArchived(standby.url);
  // The first is the backup itself, and the second needs the archived log.
  for (const revision of [21, 22]) {
    const file = join(scratchDir("fetched"), "db");
    await keelson(stage, "snapshot", "fetch", backups, file, `--to-revision=${revision}`).output();
    expect(statSync(file).size).toBeLessThan(3 * value.length);
    const verified = await keelson(stage, "snapshot", "verify", file, "-w", "json").result();
    expect(verified).toMatchObject({ revision });
  }
});
