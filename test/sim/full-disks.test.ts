/**
 * Tests clusters with full disks, with all checks of the simulator. First one member after the
 * other is full, then a majority.
 */
import { expect, test } from "bun:test";
import { byLevel } from "../tools/level";
import { ownCall } from "../../src/api/plain-call";
import { create } from "@bufbuild/protobuf";
import { refuse } from "../../src/base/errors";
import { PutRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import type { SimulatedHost } from "./host";
import { drawOptions } from "./options";
import { Simulation } from "./simulation";

/**
 * The longest time that a write may take: an election, and the next measurement of the
 * disk, which comes once per second.
 */
const longestMs = 3_500;

function put(key: string) {
  return (host: SimulatedHost) =>
    host.services!.kv.put(
      create(PutRequestSchema, { key: Buffer.from(key), value: Buffer.alloc(500) }),
      ownCall,
    );
}

function fill({ disk, databases }: SimulatedHost): void {
  disk.budgetBytes = disk.usedBytes;
  databases.full = true;
}

function free({ disk, databases }: SimulatedHost): void {
  disk.budgetBytes = Number.POSITIVE_INFINITY;
  databases.full = false;
}

/**
 * Writes through one host after the other, and repeats refused writes. Returns the
 * longest time that a write took.
 */
function writeFor(simulation: Simulation, hosts: readonly SimulatedHost[], durationMs: number): number {
  const { clock } = simulation;
  const endMs = clock.monotonicMs() + durationMs;
  let worstMs = 0;
  for (let i = 0; clock.monotonicMs() < endMs; i++) {
    const startedAtMs = clock.monotonicMs();
    const host = hosts[i % hosts.length]!;
    for (let done = false; !done; simulation.pass(10)) {
      try {
        simulation.settle(host, put(`key-${i % 20}`));
        done = true;
      } catch {
        expect(clock.monotonicMs() - startedAtMs).toBeLessThan(longestMs);
      }
    }
    worstMs = Math.max(worstMs, clock.monotonicMs() - startedAtMs);
  }
  return worstMs;
}

test.each(byLevel({ quick: [1], ci: [1, 2, 3, 4] }))(
  "seed %d: each member's disk fills up in turn, then those of a majority",
  (seed) => {
    const options = drawOptions(seed, 60, { only: [] });
    const link = { ...options.link, lossPermille: 0, repeatPermille: 0, overtakePermille: 0, delayMeanMs: 1 };
    const settings = { voters: 3, heartbeatIntervalMs: 100, electionTimeoutMs: 1_000, syncMeanMs: 1 };
    const simulation = new Simulation({ ...options, ...settings, link, clockRateSpreadPercent: 0 });
    simulation.play(() => {
      const { hosts } = simulation;
      writeFor(simulation, hosts, 1_000);
      for (const host of hosts) {
        fill(host);
        // In this time the log's disk becomes full too. The member's clients are still served.
        expect(writeFor(simulation, hosts, 8_000)).toBeLessThan(longestMs);
        expect(host.state).toBe("up");
        free(host);
        simulation.pass(3_000);
      }
      const [one, other, sound] = hosts;
      fill(one!);
      fill(other!);
      simulation.pass(4_000);
      for (const host of hosts) {
        expect(() => simulation.settle(host, put("refused"))).toThrow(refuse("noSpace").message);
      }
      expect(sound!.member!.alarms()).toHaveLength(2);
      // One of the two members crashes and the other gets space, so there is a majority again.
      simulation.crash(one!, true);
      free(other!);
      simulation.pass(5_000);
      expect(writeFor(simulation, [other!, sound!], 2_000)).toBeLessThan(longestMs);
      free(one!);
      simulation.startHost(one!);
    });
  },
);
