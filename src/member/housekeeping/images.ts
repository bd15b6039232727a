/** Opens images of the database for snapshots and backups, and decides what a failure means. */
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { DatabaseImage, DatabaseJobs } from "../../storage/ports";
import { DatabaseFullError, DatabaseJobError } from "../../storage/jobs/job-thread";

interface ImageParts {
  readonly jobs: Pick<DatabaseJobs, "holdImage">;
  readonly isStopped: () => boolean;
  readonly fatal: (error: unknown) => void;
}

export async function holdImage(parts: ImageParts, behindAllowed: boolean): Promise<DatabaseImage> {
  try {
    return await parts.jobs.holdImage(behindAllowed);
  } catch (error) {
    if (parts.isStopped()) throw refuse("stopped");
    if (error instanceof DatabaseFullError) {
      throw new StoreError(
        GrpcCode.resourceExhausted,
        `not enough disk space for a snapshot: ${error.message}`,
      );
    }
    // An error other than DatabaseJobError means that a commit failed and its transaction is lost. The
    // process must end and apply the log again.
    if (!(error instanceof DatabaseJobError)) parts.fatal(error);
    throw error;
  }
}
