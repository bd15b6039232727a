import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { StateMachine } from "../../state/state-machine";
import { apply, compact, put, recordsOfMoment } from "../../state/test-support";
import { openStateDatabase } from "../sqlite";
import { EtcdDatabase, type EtcdRow } from "./database";
import { importEtcdDatabase } from "./import";
import { SnapshotWriter } from "./snapshot-writer";

/** The file after an etcd has gone on with its compaction. Each row below that revision is an old version. */
class SweptDatabase extends EtcdDatabase {
  override *rows(): Generator<EtcdRow, undefined> {
    for (const row of super.rows()) if (row.main >= this.compactedRevision) yield row;
  }
}

test("a moment survives an unfinished compaction, unless etcd has removed its rows", () => {
  using opened = new DisposableStack();
  const folder = opened.adopt(mkdtempSync(join(tmpdir(), "keelson-")), (made) =>
    rmSync(made, { recursive: true }),
  );
  const path = join(folder, "snapshot.db");
  const state = StateMachine.open(openStateDatabase(":memory:"));
  put(state, "a", "old");
  apply(state, { case: "nameMoment", value: { name: "before" } });
  put(state, "a", "new");
  compact(state, state.revision);
  state.flush();
  new SnapshotWriter(state.database).writeFile(path);
  const keysOfMoments = (source: EtcdDatabase) => {
    const database = openStateDatabase(":memory:");
    importEtcdDatabase(opened.use(source), database, () => {});
    const imported = StateMachine.open(database);
    return imported.moments.list().map((moment) => recordsOfMoment(imported, moment).length);
  };
  expect(keysOfMoments(new EtcdDatabase(path))).toEqual([1]);
  expect(keysOfMoments(new SweptDatabase(path))).toEqual([]);
});
