import { expect, test } from "bun:test";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  truncateSync,
  utimesSync,
} from "node:fs";
import { join } from "node:path";
import { etcdFixture } from "../../test/fixtures/etcd/fixtures";
import { scratchDir } from "../../test/tools/server";
import { databasesIn } from "../command/inspect/stored-state";
import { convertToEtcd } from "../command/migrate/to-etcd";
import { restoreMemberFolder } from "../command/snapshot/restore-member-folder";
import type { Disk } from "../base/ports";
import { StateMachine } from "../state/state-machine";
import { systemDisk } from "../storage/disk";
import { EtcdDirectory } from "../storage/etcd-files/directory";
import { isFenced, removeFence } from "../storage/etcd-files/fence";
import { segmentsIn } from "../storage/etcd-files/log-records";
import { openStateDatabase } from "../storage/sqlite";
import { takeOverEtcd } from "./other-data";
import { takeOver } from "./take-over";

const peerUrls = ["http://localhost:2380"];
const { snapshot } = etcdFixture("3.6.16/plain");

function optionsFor(hasWalDirectory = false) {
  const folder = scratchDir("member-folder");
  return {
    dataDirectory: join(folder, "data"),
    walDirectory: hasWalDirectory ? join(folder, "wal") : undefined,
    name: "default",
    initialAdvertisePeerUrls: peerUrls,
    joinEndpoints: [],
  };
}
type Options = ReturnType<typeof optionsFor>;

/** Restores the snapshot elsewhere and moves it into place. The bump tells restores apart. Returns the revision. */
async function restoreInto({ dataDirectory, walDirectory }: Options, bumpRevision: number): Promise<number> {
  const elsewhere = optionsFor(walDirectory !== undefined);
  const initialCluster = [{ name: "default", peerUrls }];
  const { revision } = await restoreMemberFolder(
    {
      ...elsewhere,
      file: snapshot,
      initialCluster,
      clusterToken: undefined,
      bumpRevision,
      markCompacted: true,
    },
    () => {},
  );
  // Reading the 64 MB of preallocated zeros again and again would take most of the time.
  const [segment] = segmentsIn(elsewhere.walDirectory ?? join(elsewhere.dataDirectory, "member/wal"));
  truncateSync(segment!.path, 4096);
  mkdirSync(dataDirectory, { recursive: true });
  rmSync(join(dataDirectory, "member"), { recursive: true, force: true });
  renameSync(join(elsewhere.dataDirectory, "member"), join(dataDirectory, "member"));
  if (walDirectory !== undefined) cpSync(elsewhere.walDirectory!, walDirectory, { recursive: true });
  return revision;
}

const start = (options: Options, disk = systemDisk()) =>
  takeOverEtcd(options, undefined, { disk, report() {} });

function revisionIn(dataDirectory: string): number {
  using database = openStateDatabase(databasesIn(dataDirectory)[0]!);
  return StateMachine.open(database).revision;
}

function previousRevisions({ dataDirectory }: Options): number[] {
  const folders = readdirSync(dataDirectory).filter((name) => name.startsWith("previous"));
  return folders.map((name) => revisionIn(join(dataDirectory, name)));
}

/** A disk that fails from its `count`th rename, removal or file creation on, as if the process had been killed. */
function crashingAt(count: number): Disk {
  const disk = systemDisk();
  const step =
    <Arguments extends unknown[], Result>(call: (...all: Arguments) => Result) =>
    (...all: Arguments): Result => {
      if (--count <= 0) throw new Error("crash");
      return call(...all);
    };
  const create = step(disk.open);
  return {
    ...disk,
    rename: step(disk.rename),
    remove: step(disk.remove),
    open: (path, mode) => (mode === "create" ? create(path, mode) : disk.open(path, mode)),
  };
}

/** Whether `work` was interrupted by the crash. */
const crashes = (work: Promise<unknown>) =>
  work.then(
    () => false,
    (error: unknown) => (String(error).includes("crash") ? true : Promise.reject(error)),
  );

test.each([false, true])(
  "a restore survives a crash at every step (--wal-dir: %p)",
  async (hasWalDirectory) => {
    for (let count = 1; ; count++) {
      const options = optionsFor(hasWalDirectory);
      const before = await restoreInto(options, 1_000);
      await start(options);
      const restored = await restoreInto(options, 2_000);
      const hasCrashed = await crashes(start(options, crashingAt(count)));
      expect(isFenced(options.dataDirectory)).toBe(true);
      await start(options);
      expect([revisionIn(options.dataDirectory), ...previousRevisions(options)]).toEqual([restored, before]);
      expect(existsSync(join(options.dataDirectory, "member/snap"))).toBe(false);
      if (!hasCrashed) return expect(count).toBeGreaterThan(8);
    }
  },
);

test("a conversion to etcd survives a crash at every step", async () => {
  for (let count = 1; ; count++) {
    const options = optionsFor(true);
    const revision = await restoreInto(options, 1_000);
    await start(options);
    const hasCrashed = await crashes(convertToEtcd(options, crashingAt(count), () => {}));
    if (hasCrashed) await convertToEtcd(options, systemDisk(), () => {});
    using directory = new EtcdDirectory(options.dataDirectory, options.walDirectory);
    expect([directory.database.compactedRevision, ...previousRevisions(options)]).toEqual([
      revision,
      revision,
    ]);
    expect(isFenced(options.dataDirectory)).toBe(false);
    if (!hasCrashed) return expect(count).toBeGreaterThan(6);
  }
});

test("an interrupted restore whose member folder is gone is refused", async () => {
  const options = optionsFor();
  await restoreInto(options, 1_000);
  await start(options);
  await restoreInto(options, 2_000);
  expect(await crashes(start(options, crashingAt(3)))).toBe(true);
  rmSync(join(options.dataDirectory, "member"), { recursive: true });
  expect(await start(options).catch(String)).toContain("a restore was interrupted");
});

test("a restored folder that an earlier release may have ignored does not replace the data", async () => {
  const options = optionsFor();
  const revision = await restoreInto(options, 1_000);
  await start(options);
  removeFence(options.dataDirectory, systemDisk());
  await restoreInto(options, 2_000);
  expect(await start(options).catch(String)).toContain("To keep Keelson's data, move");
  expect(revisionIn(options.dataDirectory)).toBe(revision);
});

test("the same snapshot, restored again after an earlier release took it over, is not mistaken for the old files", async () => {
  const options = optionsFor();
  await restoreInto(options, 1_000);
  await takeOver(options.dataDirectory, options, () => {});
  utimesSync(join(options.dataDirectory, "taken-from-etcd"), 1, 1);
  await restoreInto(options, 1_000);
  expect(await start(options).catch(String)).toContain("has changed since Keelson migrated it");
});

test("an old copy of etcd's folder, as kubeadm's rollback puts it back, is refused", async () => {
  const options = { ...optionsFor(), dataDirectory: etcdFixture("3.6.16/plain").data };
  await start(options);
  const member = join(options.dataDirectory, "member");
  rmSync(member);
  cpSync(join(etcdFixture("3.6.16/plain").data, "member"), member, { recursive: true });
  expect(await start(options).catch(String)).toContain(`move ${member} away and run: touch ${member}`);
});

test("a log that a restore left behind in --wal-dir is not replayed instead of the restore", async () => {
  const options = optionsFor(true);
  await restoreInto(options, 1_000);
  await start(options);
  rmSync(options.dataDirectory, { recursive: true });
  await restoreInto(options, 2_000);
  expect(await start(options).catch(String)).toContain(`Keelson's log in ${options.walDirectory} away`);
});
