/** The jobs that a cluster runs after minutes or days, and what shows that each has run. */
import type { Command } from "../../../../src/proto/gen/keelson/command_pb";
import { sessionKeyKind } from "../../../../src/state/auth/session-records";
import { momentKind } from "../../../../src/state/safeguards/moments";

/** What has happened since a leap in time. */
export interface Evidence {
  /** The new part of each member's log. */
  readonly logs: readonly string[];
  readonly archived: readonly Command["operation"][];
  /** The conditions that were verified since. */
  readonly verified: readonly { readonly name: string }[];
}
type HasRun = (evidence: Evidence) => boolean;

function logged(by: "some" | "every", message: string): HasRun {
  return ({ logs }) => logs[by]((log) => log.includes(message));
}

function archived(matches: (operation: Command["operation"]) => boolean): HasRun {
  return (evidence) => evidence.archived.some(matches);
}

function verified(by: "some" | "every", condition: string): HasRun {
  return (evidence) =>
    evidence.verified.filter(({ name }) => name === condition).length >=
    (by === "some" ? 1 : evidence.logs.length);
}

/** The archive has no values of session keys, but only a deletion names a version. */
function sessionKey(isDeleted: boolean): HasRun {
  return archived(
    (one) =>
      one.case === "record" &&
      one.value.kind === sessionKeyKind.id &&
      (one.value.ifVersion !== undefined) === isDeleted,
  );
}

export const periodicJobs = {
  "session key rotation": sessionKey(false),
  "session key deletion": sessionKey(true),
  "lease expiry": archived((one) => one.case === "leaseRevoke" && one.value.expiredInTerm > 0n),
  "lease checkpoint": archived((one) => one.case === "leaseCheckpoint"),
  "automatic rollback": archived((one) => one.case === "endRollback" && one.value.byMember),
  "moment expiry": archived(
    (one) => one.case === "record" && one.value.kind === momentKind.id && one.value.byMember,
  ),
  "auto compaction": logged("some", "completed auto compaction"),
  "scheduled backup": logged("some", "backup stored and verified"),
  "backup retention": logged("some", "old backups removed"),
  "data key rotation": logged("every", "rotated the data key"),
  "row conversion": logged("every", "finished converting rows"),
  scrub: logged("every", "verified all rows of the database"),
  "log scrub": verified("every", "log-scrub"),
  "history comparison": verified("every", "history"),
  "stored state comparison": verified("every", "stored-state"),
  "trial restore": verified("some", "trial-restore"),
} satisfies Record<string, HasRun>;
export type JobName = keyof typeof periodicJobs;
