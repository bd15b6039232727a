/** What the tasks of one session share. A session lasts from connecting to one endpoint until the first error. */
import type { Progress } from "../../storage/snapshot-file";
import type { Importer } from "../importer";
import { sleep } from "../ports";
import type { SourceSnapshot } from "../target";
import type { StandbyHost } from "./host";
import type { StandbySource } from "./source";

export interface Downloads {
  /** Throws if the disk has no space for a snapshot of about this size. */
  requireSpace(bytes: number): void;
  take(source: StandbySource, progress: Progress): Promise<SourceSnapshot>;
}

export interface Session {
  readonly host: StandbyHost;
  readonly source: StandbySource;
  readonly target: Importer;
  readonly downloads: Downloads;
  /** Aborts all calls to the source and all pauses. They reject with the first `reason`. */
  end(reason?: unknown): void;
}

/** The source does not continue the standby's history. The message is stored, and must not name a key. */
export class Diverged extends Error {}

/** Rejects when the session ends. */
export function pause({ source }: Session, durationMs: number): Promise<void> {
  return sleep(source.clock, durationMs, source.signal);
}

/** Ends the session when the first task ends. Waits for the others, so that none writes during the next session. */
export async function runTogether(session: Session, tasks: readonly Promise<void>[]): Promise<void> {
  try {
    await Promise.race(tasks);
  } catch (error) {
    session.end(error);
    throw error;
  } finally {
    session.end();
    await Promise.allSettled(tasks);
  }
}
