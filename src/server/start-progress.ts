/** Tells the supervisor that a long start is advancing. Waiting for other members does not count as progress. */
import { statSync } from "node:fs";
import { join } from "node:path";
import type { Member } from "../member/member";
import { databaseName } from "../member/snapshots/generations";
import type { Disk } from "../base/ports";

/** A smaller database opens within seconds, so the supervisor's own timeout stays in force. */
const largeDatabaseBytes = 256 * 1024 ** 2;
const replayPollMs = 1_000;

/** Opening a database is one blocking step, so it is announced beforehand. */
export function announceLargeDatabase(dataDirectory: string, disk: Disk, progressed: () => void): void {
  const sizes = disk
    .list(dataDirectory)
    .filter((name) => /^state-\d+$/.test(name))
    .map((name) => statSync(join(dataDirectory, name, databaseName), { throwIfNoEntry: false })?.size ?? 0);
  if (sizes.some((bytes) => bytes >= largeDatabaseBytes)) progressed();
}

/** Reports progress while the member applies the entries that its log had at the start, up to `committed`. */
export function watchReplay(
  member: { readonly state: Pick<Member["state"], "appliedIndex"> },
  committed: number,
  progressed: () => void,
): Disposable {
  let seen = member.state.appliedIndex;
  const timer = setInterval(() => {
    const { appliedIndex } = member.state;
    if (appliedIndex > seen && appliedIndex < committed) progressed();
    seen = appliedIndex;
  }, replayPollMs);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}
