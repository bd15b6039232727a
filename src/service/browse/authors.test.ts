import { expect, spyOn, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { PlainCall } from "../../api/plain-call";
import {
  AlarmRequest_AlarmAction,
  AlarmRequestSchema,
  CompactionRequestSchema,
  DeleteRangeRequestSchema,
  LeaseGrantRequestSchema,
  LeaseRevokeRequestSchema,
  PutRequestSchema,
  TxnRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { KvService } from "../kv/kv";
import { LeaseService } from "../rpc/lease";
import { MaintenanceService } from "../rpc/maintenance";

test("every service passes the author of a write to the member", () => {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  const lease = new LeaseService(member);
  const propose = spyOn(member, "propose");
  const call = new PlainCall({ kind: "admin", user: "alice" });
  const put = create(PutRequestSchema, { key: Buffer.from("a") });
  const success = [{ request: { case: "requestPut" as const, value: put } }];
  const writes = [
    () => kv.put(put, call),
    () => kv.putVersion(put, call),
    () => kv.txn(create(TxnRequestSchema, { success }), call),
    () => kv.deleteRange(create(DeleteRangeRequestSchema, { key: put.key }), call),
    () => kv.compact(create(CompactionRequestSchema, { revision: 2n }), call),
    () => lease.leaseGrant(create(LeaseGrantRequestSchema, { ID: 7n, TTL: 60n }), call),
    () => lease.leaseRevoke(create(LeaseRevokeRequestSchema, { ID: 7n }), call),
    () =>
      new MaintenanceService(member).alarm(
        create(AlarmRequestSchema, { action: AlarmRequest_AlarmAction.DEACTIVATE }),
        call,
      ),
  ];
  for (const write of writes) {
    propose.mockClear();
    world.clock.settle<unknown>(write());
    expect(propose.mock.calls.map(([operation, author]) => [operation.case, author?.caller.user])).toEqual([
      [expect.any(String), "alice"],
    ]);
  }
  world.clock.settle(member.stop());
});
