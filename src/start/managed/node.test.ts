import { expect, test } from "bun:test";
import { World } from "../../../test/sim/world";
import { SeededRng } from "../../base/rng";
import { ManagedNode } from "./node";

test("a single member forms a cluster, and records its size", () => {
  const world = new World();
  const url = "http://m0:2380";
  const node: ManagedNode = new ManagedNode(
    { name: "m0", peerUrls: [url], size: 1, peers: url, settleMs: 0, dataDirectory: "/data" },
    {
      clock: world.clock,
      rng: new SeededRng(1),
      disk: world.disk,
      discover: async () => [url],
      request: (_url, body) => node.answer(body),
      log() {},
    },
  );
  const member = world.start({ name: "m0", ...world.clock.settle(node.prepare()) });
  world.clock.run(1_000);
  expect(member.managed.record).toMatchObject({ size: 1, steps: [{ kind: "formed" }] });
});
