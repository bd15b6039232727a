/**
 * Volumes are copied at different moments and put back, singly and together. Writes from before that may be lost, but
 * the members that answer linearizable reads afterwards must all have one history.
 */
import { expect, test } from "bun:test";
import { StoreError } from "../../src/base/errors";
import { SeededRng } from "../../src/base/rng";
import type { Member } from "../../src/member/member";
import { isFullLevel } from "../tools/level";
import { Cluster, type Node } from "./cluster";
import { everything, put } from "./lagging";
import { fairWeather } from "./network";

function ignoreRefusal(error: unknown): void {
  if (!(error instanceof StoreError)) throw error;
}

/** Each write has its own key, and a record includes its revision. */
function historyOf({ state }: Member): Set<string> {
  return new Set(state.keys.range(everything).records.map((record) => record.toHex()));
}

function run(seed: number): { fenced: number; reads: number } {
  const rng = new SeededRng(seed);
  const cluster = new Cluster(seed % 4 === 0 ? 5 : 3, seed).start();
  const { clock, nodes } = cluster;
  if (seed % 3 === 0)
    cluster.network.weather = { ...fairWeather, delayMaxMs: 20, lostPerMille: 20, reordered: true };
  const shuffled = () =>
    nodes
      .map((node) => ({ node, rank: rng.below(1_000) }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ node }) => node);
  const served: Set<string>[] = [];
  let writes = 0;
  const load = (durationMs: number, isChecked: boolean): void => {
    for (let left = durationMs; left > 0; left -= 100) {
      for (const node of nodes) if (node.member?.stopping === true) cluster.crash(node);
      for (const member of cluster.running()) {
        const request = rng.below(4) === 0 ? member.write(put(`k${writes++}`)) : member.linearizable();
        request.then(() => isChecked && served.push(historyOf(member)), ignoreRefusal);
      }
      clock.run(100);
    }
  };
  const start = (node: Node) => void cluster.open(node).ready().catch(ignoreRefusal);

  const copies = shuffled().map((node) => {
    load(rng.below(800), false);
    // After an election between two copies, both histories may use the same term.
    if (rng.below(3) === 0) {
      const leader = cluster.node(cluster.leader().id);
      cluster.crash(leader);
      start(leader);
      cluster.leader();
      load(300, false);
    }
    return { node, world: node.world.copy() };
  });
  load(500, false);
  const rolledBack = copies.slice(0, 1 + rng.below(nodes.length + 1));
  const stopped = seed % 2 === 0 ? nodes : rolledBack.map(({ node }) => node);
  for (const node of stopped) cluster.crash(node);
  for (const { node, world } of rolledBack) node.world = world;
  // Members that keep running do not notice what the others do meanwhile.
  const ids =
    cluster
      .running()[0]
      ?.state.cluster.members()
      .map(({ ID }) => ID) ?? [];
  const kept = cluster.running().map(({ id }) => id);
  cluster.network.part(
    kept,
    ids.filter((id) => !kept.includes(id)),
  );
  const order = rng.below(3) === 0 ? shuffled() : copies.map(({ node }) => node);
  for (const node of order.filter((one) => stopped.includes(one))) {
    start(node);
    load(rng.below(5_000), true);
  }
  cluster.network.heal();
  load(8_000, true);

  const longest = served.reduce((a, b) => (a.size >= b.size ? a : b), new Set());
  expect(served.filter((history) => !history.isSubsetOf(longest)).length, `seed ${seed}`).toBe(0);
  clock.run(3_000);
  for (const member of cluster.running().filter((one) => !one.stopping)) {
    const history = historyOf(member);
    const isInLine = history.isSubsetOf(longest) || history.isSupersetOf(longest);
    const { state } = member.conditions.list().find(({ name }) => name === "history")!;
    if (!isInLine) expect(state, `seed ${seed}`).toBe("failed");
  }
  // A member that has lost entries which its leader remembers exits. Nothing else may stop one.
  for (const error of cluster.fatal()) expect(String(error), `seed ${seed}`).toContain("disk has lost data");
  const fenced = cluster.running().filter(({ fence }) => fence.reason !== undefined).length;
  expect(fenced, `seed ${seed}`).toBeLessThan(nodes.length / 2);
  return { fenced, reads: served.length };
}

test("[P20] members never serve different histories after volumes were rolled back", () => {
  const runs = Array.from({ length: isFullLevel ? 300 : 12 }, (_, at) => run(at + 1));
  expect(runs.filter(({ fenced, reads }) => fenced > 0 && reads > 0).length).toBeGreaterThan(
    runs.length / 10,
  );
});
