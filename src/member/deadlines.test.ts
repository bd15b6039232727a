import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../test/sim/cluster";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import { recordValue } from "../state/mvcc/record";
import { bulkBytes, bytes, type Operation, rangeOf } from "../state/test-support";

test("a new leader runs rollbacks and expires moments on time, not earlier", () => {
  const cluster = new Cluster(3).start();
  const { clock } = cluster;
  const leader = cluster.leader();
  const write = (operation: Operation) =>
    clock.settle(leader.write(create(CommandSchema, { operation }).operation));
  const key = bytes("k");
  write({ case: "put", value: { key, value: bytes("good") } });
  write({ case: "nameMoment", value: { name: "m", untilMs: BigInt(leader.state.timeMs + 20_000) } });
  write({ case: "putWithRollback", value: { put: { key, value: bytes("bad") }, seconds: 20 } });
  write({ case: "compaction", value: { revision: 3n } });
  cluster.crash(cluster.node(leader.id));
  const seen = () =>
    cluster
      .running()
      .map(({ state }) => [
        Buffer.from(recordValue(state.keys.range(rangeOf("k")).records[0]!)).toString(),
        state.moments.list().length,
        bulkBytes(state, "~moment") > 0,
      ]);
  clock.run(19_000);
  expect(seen()).toEqual([
    ["bad", 1, true],
    ["bad", 1, true],
  ]);
  clock.run(3_000);
  expect(seen()).toEqual([
    ["good", 0, false],
    ["good", 0, false],
  ]);
  expect([
    cluster.leader().state.revision,
    cluster.leader().state.keys.writerOf(4)?.by,
    cluster.fatal(),
  ]).toEqual([4, "rollback", []]);
});
