/** This file declares kinds of stored data of its own. No other file knows them. */
import { afterAll, describe, expect, test } from "bun:test";
import type { Database } from "bun:sqlite";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { IssuersSchema } from "../proto/gen/keelson/command_pb";
import { BadSnapshot } from "../storage/bad-snapshot";
import { EtcdDatabase } from "../storage/etcd-files/database";
import { importEtcdDatabase } from "../storage/etcd-files/import";
import { SnapshotWriter } from "../storage/etcd-files/snapshot-writer";
import { snapshotToDatabase } from "../storage/snapshot-file";
import { openStateDatabase } from "../storage/sqlite";
import { issuersKind } from "./auth/auth-table";
import { jsonCodec, numberCodec, textCodec } from "./database/codecs";
import { DamagedStateError } from "./database/damage";
import { type Generation, LoadingState } from "./database/generation";
import {
  Catalog,
  declareBulk,
  declareMap,
  declareRecords,
  declareValue,
  type Fates,
  type Kind,
} from "./database/kinds";
import { Journal } from "./database/position";
import { SettingsTable } from "./database/settings-table";
import { labelIn, labelKind, labelRecordName } from "./label-record";
import { graftState } from "./restore/graft";
import { rebaseState } from "./restore/rebase";
import { StateMachine } from "./state-machine";
import { storedKinds } from "./stored-kinds";
import { apply } from "./test-support";

const root = mkdtempSync(join(tmpdir(), "keelson-kinds-"));
afterAll(() => rmSync(root, { recursive: true }));
let names = 0;
const newPath = () => join(root, String(names++));
const emptyDatabase = () => openStateDatabase(":memory:");

const codec = jsonCodec(Type.Object({ owner: Type.String() }));
const kept: Fates & { scope: "replicated" } = {
  scope: "replicated",
  restore: "from-cluster",
  rebase: "keep",
  export: "keep",
};

function listed<Declared extends Kind>(kind: Declared): Declared {
  storedKinds.add(kind);
  return kind;
}

interface Dummy {
  write(state: Generation, owner: string): void;
  read(state: Generation): string | undefined;
}

/** Each function declares a new kind. The names contain the special characters of GLOB. */
const dummies = {
  value(fates: Fates): Dummy {
    const kind = listed(declareValue({ name: `dummy ${names++}`, codec, scope: "replicated", ...fates }));
    return {
      write: ({ settings }, owner) => settings.value(kind).set({ owner }),
      read: ({ settings }) => settings.value(kind).get()?.owner,
    };
  },
  map(fates: Fates): Dummy {
    const kind = listed(
      declareMap({ prefix: `dummy*[${names++}]`, key: textCodec, codec, scope: "replicated", ...fates }),
    );
    return {
      write: ({ settings }, owner) => settings.map(kind).set("é", { owner }),
      read: ({ settings }) => settings.map(kind).get("é")?.owner,
    };
  },
  bulk(fates: Fates): Dummy {
    const kind = listed(
      declareBulk({ prefix: `~dummy?${names++}:`, key: numberCodec, codec, scope: "replicated", ...fates }),
    );
    return {
      write: ({ settings }, owner) => settings.bulk(kind).set(7, { owner }),
      read: ({ settings }) => settings.bulk(kind).get(7)?.owner,
    };
  },
  record({ restore, ...fates }: Fates): Dummy {
    if (restore === "with-users" || restore === "from-snapshot")
      throw new RangeError("named records cannot come from a snapshot");
    const kind = listed(declareRecords({ id: `dummy ${names++}`, codec, restore, ...fates }));
    return {
      write: ({ namedRecords }, owner) => namedRecords.put(kind, "a", { owner }),
      read: ({ namedRecords }) => namedRecords.get(kind, "a")?.value.owner,
    };
  },
};

/** Loads a database as a starting member does, which verifies the number and the checksums of its rows. */
function loaded(database: Database): Generation {
  const loading = new LoadingState(database);
  while (!loading.step());
  return loading.generation;
}

function databaseWith(dummy: Pick<Dummy, "write">, owner: string): Database {
  const state = loaded(emptyDatabase());
  dummy.write(state, owner);
  state.journal.commit();
  return state.database;
}

/** A database with a row that has a correct checksum, as another release might have written it. */
function databaseWithRow(name: string, text: string): Database {
  const journal = new Journal(emptyDatabase());
  new SettingsTable(journal, new Catalog([])).import(name, text);
  journal.commit();
  return journal.database;
}

function exported(database: Database): string {
  const path = newPath();
  new SnapshotWriter(database).writeFile(path);
  return path;
}

function imported(file: string): Database {
  const path = newPath();
  snapshotToDatabase(file, path, () => {});
  return openStateDatabase(path);
}

function restoredOnline(snapshot: Database, running: Database, withUsers: boolean): Database {
  const restore = {
    id: "1",
    coordinator: "1",
    source: "",
    snapshotRevision: 1,
    bytes: 0,
    sha256: "",
    withUsers,
  };
  const index = StateMachine.appliedIndexOf(running) + 1;
  graftState(snapshot, running, { restore, index, term: 1, atMs: 1_000 });
  return snapshot;
}

function rebased(database: Database): Database {
  rebaseState(database, { founders: [], index: 1, term: 1, bumpRevision: 0, markCompacted: false });
  return database;
}

/** An exported file after etcd has compacted it. */
class CompactedFile extends EtcdDatabase {
  override get compactedRevision(): number {
    return 1;
  }
}

describe.each(["value", "map", "bulk", "record"] as const)("a new %s kind", (layout) => {
  const declare = (fates: Partial<Fates>) => dummies[layout]({ ...kept, ...fates });

  test("reaches a member that installs a Raft snapshot, regardless of its restore and export policies", () => {
    const dummy = declare({ restore: "drop", rebase: "drop", export: "drop" });
    const path = newPath();
    databaseWith(dummy, "leader").run("VACUUM INTO ?", [path]);
    using received = openStateDatabase(path);
    expect(dummy.read(loaded(received))).toBe("leader");
  });

  const restores = [
    ["from-cluster", "cluster", "cluster"],
    ["drop", undefined, undefined],
    ["with-users", "cluster", "snapshot"],
  ] as const;
  test.each(restores.slice(0, layout === "record" ? 2 : 3))(
    "follows restore: %s",
    (restore, withoutUsers, withUsers) => {
      const dummy = declare({ restore });
      const owners = [false, true].map((users) => {
        using snapshot = imported(exported(databaseWith(dummy, "snapshot")));
        return dummy.read(loaded(restoredOnline(snapshot, databaseWith(dummy, "cluster"), users)));
      });
      expect(owners).toEqual([withoutUsers, withUsers]);
    },
  );

  test.each([
    ["keep", "old cluster"],
    ["drop", undefined],
  ] as const)("follows rebase: %s", (rebase, expected) => {
    const dummy = declare({ rebase });
    using snapshot = imported(exported(databaseWith(dummy, "old cluster")));
    expect(dummy.read(loaded(rebased(snapshot)))).toBe(expected);
  });

  test.each([
    ["keep", "exporter", "exporter"],
    ["keep-unless-compacted", "exporter", undefined],
    ["drop", undefined, undefined],
  ] as const)("follows export: %s", (fate, untouched, afterCompaction) => {
    const dummy = declare({ export: fate });
    const file = exported(databaseWith(dummy, "exporter"));
    expect(readFileSync(file).includes("exporter")).toBe(fate !== "drop");
    using database = imported(file);
    expect(dummy.read(loaded(database))).toBe(untouched);
    using compacted = new CompactedFile(file);
    const other = emptyDatabase();
    importEtcdDatabase(compacted, other, () => {});
    expect(dummy.read(loaded(other))).toBe(afterCompaction);
  });

  test("is not lost by an export that does not translate it", () => {
    const database = databaseWith(declare({ export: "translate" }), "exporter");
    expect(() => exported(database)).toThrow("the export does not handle the setting");
  });
});

test("the cluster's label is never restored from a snapshot", () => {
  const labeled = (name: string) =>
    databaseWith(
      { write: (state) => state.namedRecords.put(labelKind, labelRecordName, { name, color: "blue" }) },
      "",
    );
  const nameIn = (database: Database) => labelIn(loaded(database).namedRecords)?.name;
  expect(nameIn(restoredOnline(labeled("production"), labeled("staging"), true))).toBe("staging");
  expect(nameIn(rebased(labeled("production")))).toBeUndefined();
  expect(readFileSync(exported(labeled("production"))).includes("production")).toBe(false);
});

test("a kind that is not listed cannot be used", () => {
  const { settings, namedRecords } = loaded(emptyDatabase());
  const records = declareRecords({ id: "unlisted", codec, ...kept, restore: "drop" });
  for (const use of [
    () => settings.value(declareValue({ name: "unlisted", codec, ...kept })),
    () => settings.map(declareMap({ prefix: "unlisted ", key: textCodec, codec, ...kept })),
    () => settings.bulk(declareBulk({ prefix: "~unlisted ", key: textCodec, codec, ...kept })),
    () => namedRecords.list(records),
    () => namedRecords.put(records, "a", { owner: "" }),
    () => namedRecords.changeOf(records, "a", { owner: "" }, { byMember: true }),
  ])
    expect(use).toThrow("is not listed in state/stored-kinds.ts");
});

test("a kind does not compile without its policies, and is rejected if its rows could belong to another", () => {
  // @ts-expect-error `export` is missing.
  declareValue({ name: "undecided", codec, scope: "replicated", restore: "drop", rebase: "drop" });
  const keyed = { key: textCodec, codec, ...kept };
  for (const kind of [
    declareValue({ name: "auth", codec, ...kept }),
    declareValue({ name: "moment:1", codec, ...kept }),
    declareMap({ prefix: "auth ", ...keyed }),
    declareMap({ prefix: "auth user x", ...keyed }),
    declareMap({ prefix: "record:x", ...keyed }),
    declareBulk({ prefix: "~", ...keyed }),
    declareRecords({ id: "moment", codec, ...kept, restore: "drop" }),
  ])
    expect(() => storedKinds.add(kind)).toThrow("overlap");
  for (const kind of [
    declareMap({ prefix: "~small:", ...keyed }),
    declareBulk({ prefix: "many:", ...keyed }),
  ])
    expect(() => storedKinds.add(kind)).toThrow("if and only if it is declared as bulk data");
});

test.each([
  ["auth", "yes 3"],
  ["auth user cm9vdA", "////"],
  ["auth password revision cm9vdA", "-1"],
  ["bumps", "1 x"],
  ["feature_level", "5"],
  ["moment:1", '{"id":1}'],
  ["moment:x", '{"id":1,"bytes":0,"lost":false}'],
  ["move steps", "1 2 3"],
  ['record:["other","a"]', "null"],
  ["record_version", ""],
])("an invalid row with a correct checksum is reported as corrupt: %s", (name, text) => {
  expect(() => loaded(databaseWithRow(name, text))).toThrow(`the setting ${name} is not valid`);
});

test("an invalid bulk row is reported as corrupt when read, and its snapshot is rejected", () => {
  const database = databaseWithRow("~writers:0000000000", '[[["","","nobody"]],[1,512]]');
  expect(() => imported(exported(database))).toThrow(BadSnapshot);
  expect(() => StateMachine.open(database).keys.writerOf(1)).toThrow(DamagedStateError);
});

test("an invalid named record is not proposed; from the log it is stored, never returned, and can be deleted", () => {
  const kind = listed(
    declareRecords({ id: "dummy size", codec: jsonCodec(Type.Number()), ...kept, restore: "drop" }),
  );
  const first = StateMachine.open(emptyDatabase());
  expect(() => first.namedRecords.changeOf(kind, "a", NaN, { byMember: true })).toThrow("Expected number");
  const { result } = apply(first, { case: "record", value: { kind: kind.id, name: "a", value: '"3"' } });
  expect(result).toMatchObject({ kind: "record", version: 1 });
  first.flush();
  expect(() => imported(exported(first.database))).toThrow(BadSnapshot);
  const state = StateMachine.open(first.database);
  expect(() => state.namedRecords.get(kind, "a")).toThrow(DamagedStateError);
  const deletion = state.namedRecords.changeOf(kind, "a", undefined, { ifVersion: 1, byMember: true });
  apply(state, { case: "record", value: deletion });
  expect(state.namedRecords.list(kind)).toEqual([]);
});

test("JSON keeps the fields of a newer release, in their order", () => {
  const text = '{"later":[1],"owner":"a"}';
  expect(codec.encode({ ...codec.decode(text) })).toBe(text);
});

test.each([
  ["newer", "1", true],
  ['record:["newer","a"]', '{"kind":"newer","name":"a","value":"?","version":1}', true],
  ["~newer:1", "1", false],
])("a row that only a newer release knows is preserved: %s", (name, text, survivesRestore) => {
  const textIn = (database: Database) =>
    loaded(database)
      .database.query<{ value: string }, [string]>("SELECT value FROM settings WHERE name = ?")
      .get(name)?.value;
  using database = rebased(imported(exported(databaseWithRow(name, text))));
  expect(textIn(database)).toBe(text);
  const restored = restoredOnline(emptyDatabase(), databaseWithRow(name, text), true);
  expect(textIn(restored)).toBe(survivesRestore ? text : undefined);
});

test("issuers are restored with the users, unless a member runs an older release", () => {
  const issuers = issuersKind.codec.encode(create(IssuersSchema, { list: [{ name: "corp" }], revision: 1n }));
  const backup = () => imported(exported(databaseWithRow(issuersKind.name, issuers)));
  const namesIn = (database: Database) => loaded(database).auth.issuers.map(({ name }) => name);
  const atLevel = (level: number) =>
    databaseWith(
      {
        write({ cluster }) {
          cluster.change({ type: "add-voter", memberId: 1n, context: new Uint8Array() });
          cluster.raiseLevel(level);
        },
      },
      "",
    );
  expect(namesIn(rebased(backup()))).toEqual(["corp"]);
  expect(namesIn(restoredOnline(backup(), atLevel(6), true))).toEqual(["corp"]);
  expect(namesIn(restoredOnline(backup(), atLevel(6), false))).toEqual([]);
  expect(namesIn(restoredOnline(backup(), atLevel(5), true))).toEqual([]);
});

/** Members of release 0.2.0 treat these rows in the same way. A changed fate would make a mixed cluster diverge. */
test.each([
  ["auth", "with-users keep translate"],
  ["auth user cm9vdA", "with-users keep translate"],
  ["auth role cm9vdA", "with-users keep translate"],
  ["auth password revision cm9vdA", "with-users keep keep"],
  ["bumps", "drop keep translate"],
  ["cluster_version", "from-cluster keep keep"],
  ["feature_level", "from-cluster keep keep"],
  ["moment:1", "drop keep keep-unless-compacted"],
  ["move part 0", "drop keep keep"],
  ["move source", "drop keep keep"],
  ["move steps", "drop keep keep"],
  ['record:["backup","schedule"]', "from-cluster keep keep"],
  ['record:["backup-progress","/b"]', "from-cluster drop keep"],
  ['record:["clock","jumps"]', "from-cluster keep keep"],
  ['record:["migration","last"]', "from-cluster keep keep"],
  ['record:["moment","a"]', "drop keep keep-unless-compacted"],
  ['record:["protected","a"]', "from-cluster keep keep"],
  ['record:["restore","1"]', "from-cluster drop keep"],
  ['record:["rollback","2"]', "drop keep keep"],
  ["record_version", "from-cluster keep keep"],
  ["~moment:1:61", "drop keep keep-unless-compacted"],
  ["~rollback:2", "drop keep keep"],
  ["~writers:0000000000", "drop keep keep"],
])("the restore and export policies of a released kind do not change: %s", (name, fates) => {
  const kind = storedKinds.kindOf(name);
  expect([kind?.restore, kind?.rebase, kind?.export].join(" ")).toBe(fates);
});
