import { expect, test } from "bun:test";
import { byLevel } from "../../../test/tools/level";
import { type DataKeys, noKeys } from "../../base/crypto/data-keys";
import { storedComparisonLevel } from "../../base/feature-level";
import { SeededRng } from "../../base/rng";
import { setTestKeys, testKeys } from "../../storage/encryption/test-support";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { apply, bytes, objectValue, type Operation, reopened } from "../test-support";
import { withKeys } from "./sealer";
import type { StoredHashes } from "./stored-hashes";
import { replicatedParts } from "./stored-tables";

const open = (keys: DataKeys = noKeys) => StateMachine.open(withKeys(openStateDatabase(":memory:"), keys));

function hashesOf(state: StateMachine, scan = state.keys.scanStored()): StoredHashes {
  for (;;) {
    const hashes = scan.next(100);
    if (hashes !== undefined) return hashes;
  }
}

function randomOperation(rng: SeededRng, revision: number): Operation {
  const name = `n${rng.below(20)}`;
  const put = { key: bytes(name), value: bytes(objectValue(revision)) };
  const id = BigInt(1 + rng.below(20));
  const operations: Operation[] = [
    { case: "deleteRange", value: { key: put.key } },
    { case: "leaseGrant", value: { ID: id, TTL: 100n } },
    { case: "leaseRevoke", value: { id } },
    { case: "leaseCheckpoint", value: { checkpoints: [{ ID: id, remainingTTL: BigInt(rng.below(99)) }] } },
    { case: "record", value: { kind: "note", name, value: `${revision}` } },
    { case: "record", value: { kind: "note", name } },
    { case: "auth", value: { change: { case: "roleAdd", value: { name } } } },
    { case: "auth", value: { change: { case: "roleDelete", value: { role: name } } } },
    { case: "nameMoment", value: { name: name.slice(-1) } },
    { case: "putWithRollback", value: { put, seconds: 60 } },
    { case: "compaction", value: { revision: BigInt(revision - rng.below(30)) } },
  ];
  return operations[rng.below(2 * operations.length)] ?? { case: "put", value: put };
}

test.each(byLevel({ quick: [1], ci: [1, 2, 3] }))(
  "hashes ignore later writes, physical compaction, compression, encryption and restarts (seed %d)",
  (seed) => {
    const rng = new SeededRng(seed);
    const keys = testKeys(1);
    const plain = open();
    let busy = open(keys);
    let timeMs = 1e12;
    for (let round = 1; round <= 16; round++) {
      const expected = hashesOf(plain);
      if (round % 3 === 0) busy = reopened(busy);
      const scan = busy.keys.scanStored();
      if (round % 4 === 0) setTestKeys(keys, [1, 2, 3, 4, 5].slice(0, 1 + round / 4), round !== 8);
      let found: StoredHashes | undefined;
      while ((found = scan.next(3)) === undefined) {
        timeMs += rng.below(200) === 0 ? -3 * 3_600_000 : rng.below(30_000);
        const operation = randomOperation(rng, plain.revision);
        const envelope = {
          version: storedComparisonLevel,
          proposedAtMs: BigInt(timeMs),
          clientIpv4: rng.below(4),
          idempotencyKey: bytes(rng.below(2) === 0 ? `${timeMs}` : ""),
        };
        for (const state of [plain, busy]) apply(state, operation, 1, envelope);
        busy.compactionStep(1 + rng.below(3));
        busy.conversionStep({ compression: round % 8 < 5, nowMs: 0 }, 8, Infinity);
        if (rng.below(10) === 0) busy.flush();
      }
      expect(found).toEqual(expected);
    }
    expect(plain.revision).toBeGreaterThan(300);
  },
);

test("writers and times that older releases stored differently are not compared", () => {
  const states = [open(), open()] as const;
  const put: Operation = { case: "put", value: { key: bytes("k") } };
  for (const [at, state] of states.entries()) {
    apply(state, put, 1, { clientIpv4: at, proposedAtMs: BigInt(5_000 + at), idempotencyKey: bytes("a") });
    apply(state, put, 1, { version: storedComparisonLevel, clientIpv4: 1, proposedAtMs: 9_000n });
  }
  expect(hashesOf(states[0])).toEqual(hashesOf(states[1]));
});

test("a write that the scan was not told about gives an error, not a wrong hash", () => {
  const state = open();
  apply(state, { case: "leaseGrant", value: { ID: 1n, TTL: 5n } });
  const scan = state.keys.scanStored();
  state.database.run("DELETE FROM leases");
  expect(() => hashesOf(state, scan)).toThrow("do not match");
});

test("no two tables or kinds have the same name", () => {
  expect([...new Set(replicatedParts())]).toEqual(replicatedParts());
});
