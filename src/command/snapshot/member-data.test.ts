import { expect, test } from "bun:test";
import { mkdirSync, truncateSync } from "node:fs";
import { dirname, join } from "node:path";
import { create } from "@bufbuild/protobuf";
import { keelsonCommand, scratchDir } from "../../../test/tools/server";
import type { CommandInit } from "../../backup/test-support";
import { newestLevel } from "../../base/feature-level";
import { shellQuoted } from "../../base/text/shell-words";
import { lostLogAdvice } from "../../bootstrap/other-data";
import { encodeCommand } from "../../member/requests/command-codec";
import { databasePathOf } from "../../member/snapshots/generations";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { restoreKind } from "../../state/restore/restores";
import { StateMachine } from "../../state/state-machine";
import { systemDisk } from "../../storage/disk";
import { lockDirectory } from "../../storage/lock";
import { openStateDatabase } from "../../storage/sqlite";
import { createLog } from "../../storage/wal/open-log";
import { restoreMemberData } from "./member-data";

test("the replay of a kept log stops with a warning where the whole store was replaced", async () => {
  const folder = scratchDir("set-aside");
  const kept = join(folder, "set-aside-1-kept");
  mkdirSync(dirname(databasePathOf(kept, 1)), { recursive: true });
  {
    using database = openStateDatabase(databasePathOf(kept, 1));
    StateMachine.open(database).close();
  }
  const restore = {
    id: "1",
    coordinator: "1",
    source: "",
    snapshotRevision: 1,
    bytes: 1,
    sha256: "",
    withUsers: false,
  };
  const operations: NonNullable<CommandInit["operation"]>[] = [
    { case: "put", value: { key: Buffer.from("before") } },
    { case: "record", value: { kind: restoreKind.id, name: "1", value: restoreKind.codec.encode(restore) } },
    { case: "restore", value: { id: "1" } },
    { case: "put", value: { key: Buffer.from("after") } },
  ];
  const entries = operations.map((operation, at) => {
    const data = encodeCommand(create(CommandSchema, { version: newestLevel, operation }));
    return { kind: "command", index: at + 1, term: 1, data } as const;
  });
  const log = await createLog({
    directory: join(kept, "log"),
    disk: systemDisk(),
    identity: { clusterId: 1n, memberId: 1n },
    first: { entries, hardState: { term: 1, vote: 0n, commit: 0 } },
  });
  await log.close();
  const member = {
    dataDirectory: join(folder, "recovered"),
    name: "a",
    initialCluster: [{ name: "a", peerUrls: ["http://127.0.0.1:1"] }],
    clusterToken: undefined,
    bumpRevision: 0,
    markCompacted: false,
  };
  const said: string[] = [];
  expect(
    await restoreMemberData(
      kept,
      member,
      () => {},
      (text) => said.push(text),
    ),
  ).toMatchObject({ revision: 2, keys: 1 });
  expect(said).toEqual([expect.stringContaining("replaced after revision 2")]);
});

test("the advice for a lost log restores the data directory, but only once its member has stopped", () => {
  const cwd = scratchDir("lost-log");
  const dataDirectory = join(cwd, "my data");
  mkdirSync(dirname(databasePathOf(dataDirectory, 1)), { recursive: true });
  {
    using database = openStateDatabase(databasePathOf(dataDirectory, 1));
    StateMachine.open(database).close();
  }
  const advice = lostLogAdvice({
    dataDirectory,
    walDirectory: "wal",
    name: "a",
    initialAdvertisePeerUrls: ["http://a:2380"],
  });
  const program = keelsonCommand().map((word) => shellQuoted(word));
  const command = advice.split("`")[1]!.replace(" keelson ", ` ${program.join(" ")} `);
  const run = () => Bun.spawnSync(["sh", "-c", command], { cwd });
  const lock = lockDirectory(dataDirectory);
  expect(run().exitCode).toBe(1);
  lock.release();
  const { exitCode, stderr } = run();
  expect([exitCode, String(stderr)]).toEqual([
    0,
    expect.stringContaining("the latest writes may be missing"),
  ]);
});

/** A directory whose database has applied `applied`, and whose log has `logged`. Each item is a term and a key. */
async function directoryWith(applied: readonly [number, string][], logged: readonly [number, string][]) {
  const folder = scratchDir("copy");
  const copy = join(folder, "copy");
  const putOf = (key: string) =>
    create(CommandSchema, {
      version: newestLevel,
      operation: { case: "put", value: { key: Buffer.from(key) } },
    });
  mkdirSync(dirname(databasePathOf(copy, 1)), { recursive: true });
  {
    using database = openStateDatabase(databasePathOf(copy, 1));
    const state = StateMachine.open(database);
    for (const [at, [term, key]] of applied.entries()) state.apply(at + 1, term, putOf(key));
    state.close();
  }
  const entries = logged.map(
    ([term, key], at) => ({ kind: "command", index: at + 1, term, data: encodeCommand(putOf(key)) }) as const,
  );
  const log = await createLog({
    directory: join(copy, "log"),
    disk: systemDisk(),
    identity: { clusterId: 1n, memberId: 1n },
    first: { entries, hardState: { term: 2, vote: 0n, commit: 0 } },
  });
  const segment = log.files[0]!.path;
  await log.close();
  const said: string[] = [];
  const member = {
    dataDirectory: join(folder, "restored"),
    name: "a",
    initialCluster: [{ name: "a", peerUrls: ["http://127.0.0.1:1"] }],
    clusterToken: undefined,
    bumpRevision: 0,
    markCompacted: false,
  };
  const restore = () =>
    restoreMemberData(
      copy,
      member,
      () => {},
      (text) => said.push(text),
    );
  return { segment, said, restore };
}

test("entries that a later leader has replaced are not replayed on its database", async () => {
  const { said, restore } = await directoryWith(
    [
      [1, "a"],
      [2, "b"],
    ],
    [
      [1, "a"],
      [1, "replaced"],
      [1, "replaced too"],
    ],
  );
  expect(await restore()).toMatchObject({ revision: 3, keys: 2 });
  expect(said).toEqual([expect.stringContaining("the Raft log is older than the database")]);
});

test("a damaged log is skipped with a warning, unless it is the only data", async () => {
  const withDatabase = await directoryWith(
    [[1, "a"]],
    [
      [1, "a"],
      [1, "b"],
    ],
  );
  truncateSync(withDatabase.segment, 10);
  expect(await withDatabase.restore()).toMatchObject({ revision: 2, keys: 1 });
  expect(withDatabase.said).toEqual([expect.stringMatching(/log is damaged.*may be missing.*revision 2$/)]);

  const without = await directoryWith([], [[1, "a"]]);
  truncateSync(without.segment, 10);
  await expect(without.restore()).rejects.toThrow("the log is damaged");
});
