import { expect, test } from "bun:test";
import { compressedDataLevel } from "../../base/feature-level";
import { rowChecksum } from "../../base/row-sum";
import { openStateDatabase } from "../../storage/sqlite";
import { eventField } from "../../watch/wire";
import { RevisionEvents } from "../../watch/revision-events";
import { DamagedStateError } from "../database/damage";
import type { RowValues } from "../database/uncommitted-writes";
import { StateMachine } from "../state-machine";
import { apply, convertFully, objectValue, put, rangeOf, remove } from "../test-support";
import { PackedRecord, unpack } from "./packed-record";

const keys = 200;

function filled(compression: boolean): StateMachine {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  apply(state, { case: "clusterVersion", value: { version: "3.6.0", featureLevel: compressedDataLevel } });
  apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
  state.flush();
  convertFully(state, compression);
  for (let at = 0; at < 2 * keys; at++)
    put(state, `/pods/${at % keys}`, at % 7 === 0 ? "small" : objectValue(at), at % 3 === 0 ? 7n : 0n);
  remove(state, "/pods/1", "/pods/2");
  return state;
}

const listOf = (state: StateMachine, revision = 0n) =>
  state.keys.rangeSliced(rangeOf("/", "0", { revision })).nextLazily(Infinity, Infinity).records;

test("watch events and lists are the same as without compression", () => {
  const [plain, compressed] = [filled(false), filled(true)];
  const revisionsOf = ({ history, revision }: StateMachine) =>
    history.changes(2, revision, 1e6, 1e9).revisions;
  const expected = revisionsOf(plain).flatMap(({ changes }) =>
    changes.map(({ type, key, revision, record }) =>
      eventField(type, record, plain.history.before(key, revision)),
    ),
  );
  const revisions = revisionsOf(compressed);
  expect(revisions.filter(({ changes }) => changes[0]!.packed !== undefined).length).toBeGreaterThan(keys);
  const events = revisions.flatMap((source) => {
    const entry = new RevisionEvents(source, compressed.history);
    return source.changes.map((_, index) => entry.event(index, true));
  });
  expect(events).toEqual(expected);
  for (const revision of [0n, 300n])
    expect(listOf(compressed, revision).map(unpack)).toEqual(listOf(plain, revision).map(unpack));
});

test("a record can be unpacked after its dictionary was removed", () => {
  const state = filled(true);
  const records = listOf(state);
  expect(state.store.rows.dictionaries.all()).not.toEqual([]);
  convertFully(state, false);
  expect(state.store.rows.dictionaries.all()).toEqual([]);
  expect(records.map(unpack)).toEqual(listOf(state).map(unpack));
});

test("a modified row fails on read, or on decompression if its checksum matches", () => {
  const state = filled(true);
  const { rows } = state.store;
  const [[sequence, main, sub, checksum, stored]] = state.database
    .query(`SELECT * FROM revisions WHERE sequence = ${keys + 100}`)
    .values() as [RowValues];
  const changed = stored.with(stored.length - 2, stored.at(-2)! ^ 1);
  const update = state.database.query("UPDATE revisions SET record = ?, checksum = ? WHERE sequence = ?");
  update.run(changed, rowChecksum(changed, sequence, main, sub), sequence);
  const record = rows.readLazily(sequence);
  expect(record).toBeInstanceOf(PackedRecord);
  expect(() => unpack(record)).toThrow(DamagedStateError);
  expect(rows.damage?.message).toContain(`row ${sequence} `);
  update.run(changed, checksum, sequence);
  expect(() => listOf(state)).toThrow(DamagedStateError);
  expect(() => state.history.changes(main, main, 1, 1)).toThrow(DamagedStateError);
});
