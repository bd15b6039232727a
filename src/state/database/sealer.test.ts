import { describe, expect, test } from "bun:test";
import { slowTest } from "../../../test/tools/slow-test";
import { refuseCommits } from "../../../test/sim/databases";
import { marksIn } from "../../../test/tools/marks";
import { type DataKeys, EncryptionKeyError, noKeys } from "../../base/crypto/data-keys";
import { rowChecksum, settingChecksum } from "../../base/row-sum";
import { setTestKeys, testKeys } from "../../storage/encryption/test-support";
import { SnapshotWriter } from "../../storage/etcd-files/snapshot-writer";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import {
  apply,
  bytes,
  compactFully,
  convertFully,
  hashOf,
  objectValue,
  put,
  rangeOf,
  recordsOfMoment,
  reopened,
} from "../test-support";
import { DamagedStateError } from "./damage";
import { withKeys } from "./sealer";
import type { RowValues } from "./uncommitted-writes";
import { unencryptedRowSum } from "./unencrypted-sum";

const mark = "secret-0123456789";
const once = { idempotencyKey: bytes(mark), requestHash: bytes(mark), proposedAtMs: 1_000n };
const putOnce = (state: StateMachine) =>
  apply(
    state,
    { case: "put", value: { key: bytes(`${mark}/1`), value: bytes("once"), prevKv: true } },
    1,
    once,
  ).result;

/** Uses every table that can be encrypted. */
function filled(keys: DataKeys, database = openStateDatabase(":memory:")): StateMachine {
  const state = StateMachine.open(withKeys(database, keys));
  for (let at = 0; at < 600; at++) put(state, `${mark}/${at}`, at % 4 === 0 ? objectValue(at) : mark);
  apply(state, { case: "nameMoment", value: { name: mark } });
  for (let at = 0; at < 600; at++)
    put(state, `${mark}/${(at * 7) % 600}`, at % 2 === 0 ? objectValue(at) : mark);
  putOnce(state);
  compactFully(state);
  state.flush();
  return state;
}

function visible(state: StateMachine) {
  const moment = recordsOfMoment(state, state.moments.list()[0]!).map((record) => record.toHex());
  const hash = hashOf(state);
  state.flush();
  return { hash, moment };
}

function storedMarks({ database }: StateMachine): string[] {
  const cells = ["revisions", "settings", "kept_results"].flatMap((table) =>
    database.query(`SELECT * FROM ${table}`).values().flat(),
  );
  return marksIn(
    Buffer.concat(cells.map((cell) => (cell instanceof Uint8Array ? cell : Buffer.from(String(cell))))),
    [mark],
  );
}

const plain = filled(noKeys);
const expected = visible(plain);

slowTest(
  "encryption is transparent to clients, exports and founding members, and the file has no plaintext",
  () => {
    const state = filled(testKeys(1));
    expect([marksIn(state.database.serialize(), [mark]), storedMarks(plain)]).toEqual([[], [mark]]);
    expect([visible(state), visible(reopened(state))]).toEqual([expected, expected]);
    expect(new SnapshotWriter(state.database).facts.bytes).toBe(
      new SnapshotWriter(plain.database).facts.bytes,
    );
    expect(unencryptedRowSum(state.store.journal)).toEqual(plain.store.journal.position.rows);
    expect(putOnce(reopened(state))).toMatchObject({ revision: state.revision });
  },
);

slowTest.each([true, false])(
  "a conversion enables, rotates and disables, across restarts (compression %p)",
  (compression) => {
    const keys = testKeys(1);
    setTestKeys(keys, [], false);
    let state = filled(keys);
    for (const [numbers, isActive] of [
      [[1], true],
      [[1, 2], true],
      [[2], false],
    ] as const) {
      setTestKeys(keys, numbers, isActive);
      expect(state.conversion.isResealed).toBe(false);
      for (let step = 0; !state.conversion.isResealed; step++) {
        state.conversionStep({ compression, nowMs: 0 }, 100, Infinity);
        if (step === 2 || step === 9) state = reopened(state);
      }
      state.journal.sealer.forgetOtherForms();
      setTestKeys(keys, isActive ? numbers.slice(-1) : [], isActive);
      state = reopened(state);
      expect([visible(state), storedMarks(state)]).toEqual([expected, isActive ? [] : [mark]]);
      const { revision } = state;
      expect(putOnce(state)).toMatchObject({ revision });
    }
  },
);

test("a change of the key survives a commit that fails on a full disk", () => {
  const [keys, database] = [testKeys(1), openStateDatabase(":memory:")];
  let isFull = false;
  refuseCommits(database, () => isFull);
  const state = filled(keys, database);
  state.guardCommits({ isRefusal: () => true, mayTry: () => true, committed() {} });
  setTestKeys(keys, [1, 2]);
  isFull = true;
  while (!state.conversion.isResealed) state.conversionStep({ compression: false, nowMs: 0 }, 500, Infinity);
  state.flush();
  isFull = false;
  expect(state.journal.commitRefused).toBe(true);
  while (!state.redoWrites());
  expect(visible(reopened(state))).toEqual(expected);
});

test("a missing key is reported by id, not as corruption", () => {
  const keys = testKeys(1);
  const { database } = filled(keys);
  const open = () => StateMachine.open(withKeys(database, testKeys(2)));
  expect(open).toThrow(EncryptionKeyError);
  expect(open).toThrow(`data key ${keys.active!.fingerprint}`);
});

describe("with a forged checksum", () => {
  const changes: Record<string, (own: Uint8Array, other: Uint8Array) => Uint8Array> = {
    altered: (own) => own.with(30, own[30]! ^ 1),
    truncated: (own) => own.subarray(0, -1),
    swapped: (_own, other) => other,
    "given an unknown key id": (own) => own.with(own[0] === 1 ? 12 : 0, 250),
    "marked as unencrypted": (own) => own.with(own[0] === 1 ? 12 : 0, 0),
  };

  test.each(Object.keys(changes))("a row that was %s is reported as corrupt", (name) => {
    for (const valueOf of [objectValue, (number: number) => `a value with the number ${number}`]) {
      const state = StateMachine.open(openStateDatabase(":memory:", testKeys(1)));
      convertFully(state, true);
      for (const number of [1, 2]) put(state, `k${number}`, valueOf(number).repeat(2));
      state.flush();
      const [[sequence, main, sub, , own], [, , , , other]] = state.database
        .query("SELECT * FROM revisions")
        .values() as [RowValues, RowValues];
      const record = changes[name]!(own, other);
      state.database.run("UPDATE revisions SET record = ?, checksum = ? WHERE sequence = ?", [
        record,
        rowChecksum(record, sequence, main, sub),
        sequence,
      ]);
      expect(() => state.keys.range(rangeOf("k1"))).toThrow(DamagedStateError);
    }
  });

  test("settings that were swapped, or replaced by unencrypted ones, are reported as corrupt", () => {
    const state = filled(testKeys(1));
    const [[name], [, other]] = state.database
      .query("SELECT name, value FROM settings WHERE name GLOB '~moment:*'")
      .values() as [[string], [string, Uint8Array]];
    for (const value of [other, "AA=="]) {
      state.database.run("UPDATE settings SET value = ?, checksum = ? WHERE name = ?", [
        value,
        settingChecksum(name, value),
        name,
      ]);
      expect(() => visible(state)).toThrow(DamagedStateError);
    }
  });
});
