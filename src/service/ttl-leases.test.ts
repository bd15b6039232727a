import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../test/sim/world";
import { refuse } from "../base/errors";
import type { Member } from "../member/member";
import { DeleteRangeRequestSchema, PutRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { LeaseService } from "./rpc/lease";
import { FakeCall } from "./test-support";
import { TtlLeases } from "./ttl-leases";

let world: World;
let member: Member;
let service: LeaseService;
let leases: TtlLeases;

beforeEach(() => {
  world = new World(1);
  member = world.start();
  service = new LeaseService(member);
  leases = new TtlLeases(member, service);
});
afterEach(() => world.clock.settle(member.stop()));

const write = (key: string, lease: bigint) =>
  member.write({ case: "put", value: create(PutRequestSchema, { key: Buffer.from(key), lease }) }, "put");
const put = (key: string) => leases.put(Buffer.from(key), 3_600, new FakeCall(), (id) => write(key, id));
const remove = (key: string, rangeEnd = "") => {
  const value = create(DeleteRangeRequestSchema, { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) });
  return member.write({ case: "deleteRange", value });
};
const keysByLease = () =>
  Array.from(member.state.leases.each(), ({ id }) => member.state.leases.info(id)!.keys);

test("concurrent puts of one key leave one lease", () => {
  world.clock.settle(Promise.all(Array.from({ length: 50 }, () => put("a"))));
  expect(keysByLease()).toEqual([["a"]]);
});

test("a key that is attached just before the revocation is not deleted", () => {
  const first = world.clock.settle(put("a")).lease!;
  const revoke = service.revokeIfUnused.bind(service);
  const revocations = spyOn(service, "revokeIfUnused").mockImplementationOnce(async (id) => {
    await Promise.all([write("b", first), revoke(id)]);
  });
  world.clock.settle(put("a"));
  expect(revocations).toHaveBeenCalledTimes(1);
  expect(keysByLease()).toEqual([["b"], ["a"]]);
  world.clock.settle(remove("b"));
  world.clock.run(2_000);
  expect(keysByLease()).toEqual([["a"]]);
});

test("the sweep revokes the leases of deleted keys, and no lease that a client granted", () => {
  world.clock.settle(
    service.leaseGrant({ $typeName: "etcdserverpb.LeaseGrantRequest", ID: 7n, TTL: 600n }, new FakeCall()),
  );
  world.clock.settle(write("own", 7n));
  world.clock.settle(Promise.all(["own", ...Array.from({ length: 1_500 }, (_, i) => `k${i}`)].map(put)));
  world.clock.settle(remove("k", "l"));
  world.clock.run(3_000);
  expect(keysByLease()).toEqual([[], ["own"]]);
});

test("a put with an unknown outcome keeps its lease if it was applied, and otherwise loses it", () => {
  for (const key of ["applied", "lost"]) {
    const timedOut = leases.put(Buffer.from(key), 3_600, new FakeCall(), async (id) => {
      if (key === "applied") await write(key, id);
      throw refuse("timeout");
    });
    expect(() => world.clock.settle(timedOut)).toThrow("timed out");
  }
  world.clock.run(2_000);
  expect(keysByLease()).toEqual([["applied"]]);
});
