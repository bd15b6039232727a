import { expect, test } from "bun:test";
import { mkdirSync } from "node:fs";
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
import { restoreSetAside } from "./set-aside";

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
    await restoreSetAside(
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
