/** What the tasks of one session share. A session lasts from connecting to one endpoint until the first error. */
import type { Progress } from "../../storage/snapshot-file";
import type { Importer } from "../importer";
import { sleep } from "../ports";
import type { DownloadOptions } from "../source";
import type { SourceSnapshot } from "../target";
import type { Backlog } from "./backlog";
import type { StandbyHost } from "./host";
import type { StandbySource } from "./source";
import type { SourceStatus } from "./source-status";

/** A queue of records on the disk. */
export interface SpoolFile extends Disposable {
  /** Throws if there is no space. */
  append(record: Uint8Array): void;
  /** Removes the oldest record. */
  next(): Uint8Array | undefined;
}

export interface Downloads {
  /** Throws if the disk has no space for a snapshot of about this size. */
  requireSpace(bytes: number): void;
  take(source: StandbySource, progress: Progress, options: DownloadOptions): Promise<SourceSnapshot>;
  /** For the writes that arrive while a snapshot of about this size is copied. */
  newSpoolFile(snapshotBytes: number): SpoolFile;
}

export interface Session {
  readonly host: StandbyHost;
  /** The connection for keys: it carries the watch and the snapshots. */
  readonly source: StandbySource;
  /** A second connection to the same endpoint, for small requests that must not be queued behind keys. */
  readonly control: StandbySource;
  readonly backlog: Backlog;
  readonly target: Importer;
  readonly downloads: Downloads;
  /** Aborts all calls to the source and all pauses. They reject with the first `reason`. */
  end(reason?: unknown): void;
}

/** The source does not continue the standby's history. The message is stored, and must not name a key. */
export class Diverged extends Error {}

/** Ends the session if the source must not be followed. */
export function noteStatus({ source, end }: Session, { isFrozen, refusal }: SourceStatus): void {
  source.wasFrozen = isFrozen;
  if (refusal !== undefined) end(new Error(refusal));
}

/** Reads the source's status. Throws if the source must not be followed. */
export async function inspect(session: Session): Promise<SourceStatus> {
  const { host, control, backlog } = session;
  const status = await control.status();
  noteStatus(session, status);
  control.signal.throwIfAborted();
  backlog.noteStatus(status, (await host.view()).nowMs);
  return status;
}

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
