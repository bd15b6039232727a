/** The Worker in which a server runs `fetchSnapshot`, so that its event loop is not blocked. */
import { statfsSync } from "node:fs";
import { dirname } from "node:path";
import type { S3Settings } from "../server-options";
import { answerJobs } from "../storage/jobs/job-thread";
import { fetchSnapshot } from "./fetch";
import type { RestorePlan } from "./restore-plan";
import { openStore } from "./stores/open-store";
import { requireRoom } from "./stores/room";

export interface FetchJob {
  readonly destination: string;
  readonly s3: S3Settings;
  readonly plan: RestorePlan;
  readonly path: string;
  /** The disk space to leave free for the member's next SQLite checkpoint. */
  readonly checkpointBytes: number;
}

answerJobs<FetchJob>(async ({ destination, s3, plan, path, checkpointBytes }, tell, unwanted) => {
  const store = openStore(destination, s3);
  try {
    return await fetchSnapshot(store, plan, path, (done, total) => {
      if (Atomics.load(unwanted, 0) === 1) throw new Error("given up");
      requireRoom(dirname(path), statfsSync(dirname(path)), checkpointBytes);
      tell(done, total);
    });
  } finally {
    await store.close?.();
  }
});
