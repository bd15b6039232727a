import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemDisk } from "../../storage/disk";
import { RestartFiles } from "./restart-files";

/** Real files, with a log and a key ring that only note what is asked of them. */
function newScene() {
  const disk = systemDisk();
  const root = mkdtempSync(join(tmpdir(), "keelson-restart-"));
  const at = (name: string): string => join(root, name);
  for (const name of ["data", "log"]) mkdirSync(at(name));
  for (const name of ["data/1.db", "data/2.db"]) writeFileSync(at(name), "");
  const segments = ["log/1", "log/2"].map((name) => ({
    path: at(name),
    file: disk.open(at(name), "create"),
  }));
  const seen = {
    database: at("data/1.db"),
    isSuspended: false,
    repairs: 0,
    during: (_path: string): unknown => undefined,
  };
  const files = new RestartFiles({
    clock: { monotonicMs: () => 0 },
    disk: {
      ...disk,
      identify: (path) => Promise.resolve(seen.during(path)).then(() => disk.identify!(path)),
    },
    dataDirectory: at("data"),
    databasePath: () => seen.database,
    log: {
      isSuspended: false,
      files: segments,
      suspend: (isSuspended) => void (seen.isSuspended = isSuspended),
    },
    keyRing: { repair: async () => ++seen.repairs === 0 },
    replaceLog() {},
    report() {},
  });
  const state = () => files.recheck().then(() => files.condition().state);
  const close = async (): Promise<void> => {
    await files.stop();
    for (const { file } of segments) file.close();
    rmSync(root, { recursive: true });
  };
  return { at, segments, seen, files, state, [Symbol.asyncDispose]: close };
}

test.each([
  ["data", "deleted", true],
  ["data", "moved", false],
  ["log", "deleted", true],
  ["log", "moved", false],
  ["data/1.db", "deleted", true],
  ["log/1", "deleted", false],
])("%s was %s, and another file took its name; the log is suspended: %p", async (name, how, isSuspended) => {
  await using scene = newScene();
  const path = scene.at(name);
  expect(await scene.state()).toBe("verified");
  renameSync(path, `${path}-away`);
  writeFileSync(path, "");
  if (how === "deleted") rmSync(`${path}-away`, { recursive: true });
  expect(await scene.state()).toBe("failed");
  expect(scene.seen).toMatchObject({ isSuspended, repairs: 1 });
});

test("a snapshot installation and a log truncation in the middle of a check are no alarm", async () => {
  await using scene = newScene();
  const { at, seen, segments } = scene;
  await scene.state();
  seen.during = (path) => {
    if (path === at("data/1.db")) seen.database = at("data/2.db");
    else if (path === at("log/1")) segments.shift()!.file.close();
    else return;
    rmSync(path);
  };
  expect([await scene.state(), segments.length, seen.isSuspended]).toEqual(["verified", 1, false]);
});

test("a hanging disk makes the check overdue and an unreadable one fails it, but neither suspends the log", async () => {
  await using scene = newScene();
  const { files, seen } = scene;
  const hang = Promise.withResolvers();
  await scene.state();
  seen.during = () => hang.promise;
  for (let second = 0; second < 9; second++) files.check();
  const condition = files.condition();
  hang.reject(new Error("EACCES"));
  expect(condition).toMatchObject({ state: "not-checked", overdue: true });
  expect([await scene.state(), seen.isSuspended]).toEqual(["failed", false]);
});
