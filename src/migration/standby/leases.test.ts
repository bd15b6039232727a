import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import type { LeaseTtls } from "../source";
import type { Store } from "../store";
import { rereadLeasesMax, StandbyLeases } from "./leases";

/** A delete has no lease. */
const change = (key: string, lease = 0n) => [create(KeyValueSchema, { key: Buffer.from(key), lease })];

function inSync(count = 1) {
  const theirs = new Map(Array.from({ length: count }, (_, at) => [BigInt(at + 1), 5n]));
  const own = new Map(theirs);
  const reads: bigint[] = [];
  const source = {
    leaseIds: async () => new Set(theirs.keys()),
    async call(_name: string, { ID }: { ID: bigint }) {
      reads.push(ID);
      return { grantedTTL: theirs.get(ID), keys: [] };
    },
  };
  const target = {
    grant: async (ttls: LeaseTtls) => ttls.forEach((ttl, id) => own.set(id, ttl)),
    keepLeases: async () => {},
  };
  return { theirs, own, reads, leases: new StandbyLeases(source as unknown as Store, target, own) };
}

test("a key never gets the TTL of an earlier lease with the same id", async () => {
  const { theirs, own, leases } = inSync();
  theirs.set(1n, 60n);
  await leases.grantFor([change("k", 1n)]);
  expect(own.get(1n)).toBe(60n);
  theirs.set(1n, 3_600n);
  await leases.grantFor([change("k"), change("k", 1n)]);
  expect(own.get(1n)).toBe(3_600n);
});

test("a TTL is read once while a key stays attached", async () => {
  const { reads, leases } = inSync();
  for (const key of ["k", "k", "other"]) await leases.grantFor([change(key, 1n)]);
  await leases.copy();
  expect(reads).toEqual([1n]);
});

test("leases that are granted again without any event are found in turn", async () => {
  const { theirs, own, reads, leases } = inSync(2 * rereadLeasesMax);
  for (const id of theirs.keys()) theirs.set(id, 3_600n);
  await leases.copy();
  expect(reads).toHaveLength(rereadLeasesMax);
  await leases.copy();
  expect(own).toEqual(theirs);
});
