/** Records etcd's traffic under a fault, and has etcd's code validate the history. */
import { expect } from "bun:test";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { untilArchived } from "../../tools/backups";
import { killAtExit } from "../../tools/children";
import { robustnessTool } from "../../tools/robustness";
import { scratchDir } from "../../tools/server";
import { archivedRequests, type PersistedRequest } from "./archive";
import { eventually, FaultyCluster, maintenance, moreWrites } from "./cluster";
import { type FaultName, faults } from "./faults";

export const trafficNames = ["etcd", "lease", "kubernetes"] as const;

export interface History {
  /** Contains the members' data and logs. The client reports are in the subdirectory `clients`. */
  readonly directory: string;
  readonly requests: readonly PersistedRequest[];
}

interface Validation {
  /** "Success", "Skipped", or the reason for a failure or timeout. */
  readonly results: Record<"assumptions" | "linearization" | "watch" | "serializable", string>;
  readonly counts: Record<"succeeded" | "failed" | "persisted" | "watchEvents" | "readsAtRevision", number>;
}

// Built when this file loads, because the first build can exceed the test timeout.
const program = robustnessTool.ensure();

/** Runs the Go program, and closes its input after `meanwhile`. Returns its output. */
async function runProgram(
  command: "record" | "validate",
  directory: string,
  args: readonly string[],
  meanwhile?: () => Promise<void>,
): Promise<string> {
  const child = spawn(program, [command, join(directory, "clients"), ...args]);
  killAtExit(child);
  const ended = Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]).then(
    ([output, log]) => {
      writeFileSync(join(directory, `${command}.log`), log);
      if (child.exitCode !== 0) throw new Error(`${command} failed in ${directory}:\n${log.slice(-4_000)}`);
      return output;
    },
  );
  try {
    await Promise.race([meanwhile?.(), ended]);
    child.stdin.end();
    return await ended;
  } finally {
    child.kill("SIGKILL");
  }
}

export async function record(traffic: (typeof trafficNames)[number], fault: FaultName): Promise<History> {
  const directory = scratchDir(`${traffic}-${fault.replaceAll(" ", "-")}`);
  await using cluster = new FaultyCluster(directory);
  await cluster.start();
  const { members } = cluster;
  await runProgram("record", directory, [traffic, ...members.map(({ clientUrl }) => clientUrl)], async () => {
    await moreWrites(members, 300);
    await faults[fault](cluster);
    await moreWrites(members);
    await cluster.voters(members);
    await moreWrites(members, 200);
  });
  await eventually("all members have the same hash", async () => {
    const replies = await Promise.all(
      members.map((member) => maintenance<{ hash: number }>(member, "hashkv")),
    );
    return new Set(replies.map(({ hash }) => hash)).size === 1;
  });
  await untilArchived(members[0]!.clientUrl);
  // A running leader could replace a segment while it is read.
  await cluster.kill();
  return { directory, requests: await archivedRequests(cluster.backupDir) };
}

export async function validate({ directory, requests }: History): Promise<Validation> {
  const file = join(directory, "requests.json");
  writeFileSync(file, JSON.stringify(requests));
  return JSON.parse(await runProgram("validate", directory, [file])) as Validation;
}

/** A validation that was skipped, timed out or had nothing to check does not pass. */
export function expectSuccess({ results, counts }: Validation): void {
  expect(results, "see validate.log in the directory of the run").toEqual({
    assumptions: "Success",
    linearization: "Success",
    watch: "Success",
    serializable: "Success",
  });
  expect(counts.succeeded).toBeGreaterThan(500);
  expect(counts.watchEvents).toBeGreaterThan(500);
  expect(counts.readsAtRevision).toBeGreaterThan(0);
}
