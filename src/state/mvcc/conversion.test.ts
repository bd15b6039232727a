import { describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { refuseCommits } from "../../../test/sim/databases";
import { compressedDataLevel } from "../../base/feature-level";
import { rowChecksum } from "../../base/row-sum";
import { SnapshotWriter } from "../../storage/etcd-files/snapshot-writer";
import { snapshotToDatabase } from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";
import { DamagedStateError } from "../database/damage";
import type { RowValues } from "../database/uncommitted-writes";
import { graftState } from "../restore/graft";
import { StateMachine } from "../state-machine";
import {
  apply,
  compactFully,
  convertFully,
  hashOf,
  objectValue,
  put,
  rangeOf,
  remove,
  reopened,
} from "../test-support";
import { dictionaryLifetimeMs } from "./conversion";

const keys = 400;
const on = { compression: true, nowMs: 0 };
const off = { compression: false, nowMs: 0 };

function open(database = openStateDatabase(":memory:"), level = compressedDataLevel): StateMachine {
  const state = StateMachine.open(database);
  apply(state, { case: "clusterVersion", value: { version: "3.6.0", featureLevel: level } });
  apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
  state.flush();
  return state;
}

function fill(state: StateMachine, prefix = "/registry/pods/", valueOf = objectValue): StateMachine {
  for (let i = 0; i < keys; i++) put(state, `${prefix}${i}`, valueOf(i), i % 3 === 0 ? 7n : 0n);
  put(state, `${prefix}small`, "v");
  remove(state, `${prefix}5`);
  state.store.rows.storeQueued();
  return state;
}

function compressing(database?: StateMachine["database"]): StateMachine {
  const state = open(database);
  convertFully(state, true);
  return state;
}

/** Everything that a client can see. */
function contentOf(state: StateMachine) {
  const range = state.keys.rangeSliced(rangeOf("\0", "\0"));
  const records = range.next(Infinity, Infinity).records.map((record) => Bun.hash.crc32(record));
  return { records, hash: hashOf(state), usage: state.store.index.usage("", undefined) };
}

function numberOf(state: StateMachine, sql: string): number {
  return Number(state.database.query(sql).values()[0]![0]);
}
const storedBytes = (state: StateMachine) => numberOf(state, "SELECT total(length(record)) FROM revisions");
const compressedRows = (state: StateMachine) =>
  numberOf(state, "SELECT count(*) FROM revisions WHERE substr(record, 1, 1) = x'01'");
const dictionaryIds = (state: StateMachine) => state.store.rows.dictionaries.all().map(({ id }) => id);
const dictionaryHas = (state: StateMachine, text: string) =>
  state.store.rows.dictionaries.all().some(({ words }) => Buffer.from(words.buffer).includes(text));

function exported(state: StateMachine): Uint8Array {
  state.flush();
  return new SnapshotWriter(state.database).digest();
}

test("reads, hashes, usage and snapshots are the same with and without compression", () => {
  const [plain, small] = [fill(open()), fill(compressing())];
  expect(storedBytes(small)).toBeLessThan(0.45 * storedBytes(plain));
  expect(dictionaryIds(small)).toHaveLength(1);
  expect(contentOf(small)).toEqual(contentOf(plain));
  expect(exported(small)).toEqual(exported(plain));
  for (const state of [plain, small]) compactFully(fill(state));
  expect(contentOf(small)).toEqual(contentOf(plain));
  expect(contentOf(reopened(small))).toEqual(contentOf(plain));
});

test("small and random values stay uncompressed", () => {
  const state = fill(compressing(), "/a/", (i) =>
    i % 2 ? "x".repeat(400) : randomBytes(2_000).toString("latin1"),
  );
  expect([compressedRows(state), dictionaryIds(state)]).toEqual([0, []]);
});

test("nothing is compressed while an older release may have to open the database", () => {
  const state = fill(open(undefined, compressedDataLevel - 1));
  expect(state.conversion.isPending(on)).toBe(false);
  apply(state, { case: "clusterVersion", value: { version: "3.6.0", featureLevel: compressedDataLevel } });
  state.flush();
  convertFully(state, true);
  expect(compressedRows(state)).toBe(keys);
});

test("a snapshot can be imported compressed", () => {
  const source = fill(open());
  source.flush();
  const folder = mkdtempSync(join(tmpdir(), "keelson-conversion-"));
  try {
    new SnapshotWriter(source.database).writeFile(join(folder, "snapshot"));
    snapshotToDatabase(join(folder, "snapshot"), join(folder, "state"), () => {}, { compression: true });
    using database = openStateDatabase(join(folder, "state"));
    const state = StateMachine.open(database);
    expect([compressedRows(state), dictionaryIds(state)]).toEqual([keys, [1]]);
    expect(contentOf(state)).toEqual(contentOf(source));
  } finally {
    rmSync(folder, { recursive: true });
  }
});

describe("a conversion", () => {
  test("frees pages, and survives a crash at every step, in both directions", () => {
    let state = reopened(fill(open()));
    const expected = contentOf(state);
    const before = state.sizes().inUseBytes;
    for (const target of [on, off]) {
      for (let step = 0; state.conversion.isPending(target); step++) {
        state.conversionStep(target, 90, Infinity);
        if (step % 2 === 0) state.store.journal.retire();
        else state.flush();
        state = StateMachine.open(state.database);
        expect(contentOf(state)).toEqual(expected);
      }
      expect(compressedRows(state)).toBe(target.compression ? keys : 0);
      if (target.compression) expect(state.sizes().inUseBytes).toBeLessThan(0.75 * before);
    }
    expect(numberOf(state, "SELECT count(*) FROM settings WHERE name GLOB '~dictionary:*'")).toBe(0);
  });

  test("starts again if the setting changes halfway", () => {
    const state = fill(compressing());
    const expected = contentOf(state);
    state.conversionStep(off, 250, Infinity);
    convertFully(state, true);
    expect(compressedRows(state)).toBe(keys);
    expect(dictionaryIds(state)).toEqual([2]);
    expect(contentOf(reopened(state))).toEqual(expected);
  });

  test("waits while a snapshot is read", () => {
    const state = fill(open());
    const pin = state.keys.pin(-1);
    expect(state.conversionStep(on, 100, Infinity).waiting).toBe(true);
    expect(compressedRows(state)).toBe(0);
    pin.release();
    expect(state.conversionStep(on, 100, Infinity).waiting).toBe(false);
  });

  test("is repeated after a commit fails on a full disk, and keeps the dictionaries until then", () => {
    const database = openStateDatabase(":memory:");
    let isFull = false;
    refuseCommits(database, () => isFull);
    const state = fill(compressing(database));
    state.flush();
    state.guardCommits({ isRefusal: () => true, mayTry: () => true, committed: () => {} });
    const expected = contentOf(state);
    isFull = true;
    for (let step = 0; step < 10; step++) state.conversionStep(off, 100, Infinity);
    expect([state.journal.commitRefused, dictionaryIds(state)]).toEqual([true, [1]]);
    expect(contentOf(state)).toEqual(expected);
    isFull = false;
    convertFully(state, false);
    expect([compressedRows(state), dictionaryIds(state)]).toEqual([0, []]);
    expect(contentOf(reopened(state))).toEqual(expected);
  });
});

describe("a dictionary", () => {
  const secret = "correct-horse-battery-staple";
  const withSecret = (i: number) => secret + objectValue(i);

  test("never includes content that only two keys share, however often they are written", () => {
    const state = compressing();
    for (let i = 0; i < keys; i++) {
      put(state, `/app/${i}`, objectValue(i));
      put(state, `/app/password-${i % 2}`, withSecret(i));
    }
    expect(dictionaryHas(state, '"spec"')).toBe(true);
    for (let at = 0; at + 5 <= secret.length; at++)
      expect(dictionaryHas(state, secret.slice(at, at + 5))).toBe(false);
  });

  test("is trained on keys that differ only in their last character", () => {
    const state = compressing();
    for (let i = 0; i < keys; i++) put(state, `k${(i % 36).toString(36)}`, objectValue(i));
    expect(dictionaryIds(state)).toEqual([1]);
  });

  test.each(["/registry/secrets/", "/clusters/a/registry/secrets/", "/secrets/", "secrets/"])(
    "is not trained on Kubernetes' secrets under %s",
    (prefix) => expect(dictionaryIds(fill(compressing(), prefix, withSecret))).toEqual([]),
  );

  test("is removed with the last row under its prefix", () => {
    const state = fill(fill(compressing(), "/a/"), "/b/");
    remove(state, "/a/", "/a0");
    convertFully(state, true);
    expect(dictionaryIds(state)).toEqual([1, 2]);
    put(state, "later");
    compactFully(state);
    convertFully(state, true);
    expect(dictionaryIds(reopened(state))).toEqual([2]);
  });

  test("loses deleted content at the end of its lifetime", () => {
    const state = fill(fill(compressing(), "/a/old-", withSecret), "/a/new-");
    remove(state, "/a/old-", "/a/p");
    compactFully(state);
    convertFully(state, true, dictionaryLifetimeMs - 1);
    expect(dictionaryHas(state, secret)).toBe(true);
    const expected = contentOf(state);
    convertFully(state, true, dictionaryLifetimeMs);
    const again = reopened(state);
    expect([dictionaryHas(again, secret), dictionaryHas(again, '"spec"')]).toEqual([false, true]);
    expect(contentOf(again)).toEqual(expected);
  });

  test("is restored with its rows", () => {
    const snapshot = reopened(fill(compressing()));
    const running = reopened(fill(compressing(), "/other/", withSecret));
    const { records } = contentOf(snapshot);
    snapshot.flush();
    const restore = {
      id: "1",
      coordinator: "1",
      source: "",
      snapshotRevision: 1,
      bytes: 0,
      sha256: "",
      withUsers: false,
    };
    graftState(snapshot.database, running.database, {
      restore,
      index: running.appliedIndex + 1,
      term: 1,
      atMs: 1,
    });
    expect(contentOf(StateMachine.open(snapshot.database)).records).toEqual(records);
  });
});

describe("damage", () => {
  test("in any byte of a compressed row is detected, even with a matching row checksum", () => {
    const state = fill(compressing());
    const { rows } = state.store;
    const [[sequence, main, sub, , stored]] = state.database
      .query(`SELECT * FROM revisions WHERE sequence = ${keys}`)
      .values() as [RowValues];
    const expected = rows.readOnce(sequence);
    const update = state.database.query("UPDATE revisions SET record = ?, checksum = ? WHERE sequence = ?");
    let found = 0;
    for (let at = 1; at < stored.length; at++) {
      const changed = stored.with(at, stored[at]! ^ (1 << (at % 7)));
      update.run(changed, rowChecksum(changed, sequence, main, sub), sequence);
      let record: Uint8Array | undefined;
      try {
        record = rows.readOnce(sequence);
      } catch (error) {
        if (error instanceof DamagedStateError) found++;
      }
      expect(record ?? expected).toEqual(expected);
    }
    expect(found).toBeGreaterThan(stored.length - 10);
    expect(rows.damage?.message).toContain(`row ${sequence} `);
  });

  test.each([
    "DELETE FROM settings WHERE name GLOB '~dictionary:*'",
    "UPDATE settings SET value = replace(value, 'Y', 'Z') WHERE name GLOB '~dictionary:*'",
  ])("fails startup and snapshots: %s", (sql) => {
    const state = reopened(fill(compressing()));
    state.flush();
    state.database.run(sql);
    expect(() => new SnapshotWriter(state.database).digest()).toThrow(DamagedStateError);
    expect(() => StateMachine.open(state.database)).toThrow(DamagedStateError);
  });
});

test("a conversion trains a dictionary for values that do not compress without one", () => {
  const shared = Array.from({ length: 64 }, (_, at) => Bun.SHA256.hash(String(at), "base64")).join();
  const state = fill(open(), "/certificates/", (i) => `${i}${shared}`);
  convertFully(state, true);
  expect(compressedRows(state)).toBeGreaterThan(keys / 2);
});
