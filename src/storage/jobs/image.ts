/** A copy-on-write view of the database file at one checkpoint. It can be read while the database keeps changing. */
import type { DatabaseImage } from "../ports";
import type { ReportProgress } from "../../base/ports";
import type { HeldFile } from "./checkpoint-worker";
import type { JobThread } from "./job-thread";
import type { ReadingJob } from "./reading-worker";

interface HeldImageParts {
  readonly held: HeldFile;
  /** A Worker for this image alone, so that a long read does not delay the readers of other images. */
  readonly worker: JobThread<ReadingJob>;
  /** Stops the image's Worker and frees its view of the database file. Called once, when the image is closed. */
  readonly release: (reason: string) => void;
}

export class HeldImage implements DatabaseImage {
  readonly #parts: HeldImageParts;
  readonly bytes: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly revision: number;
  readonly members: readonly Uint8Array[];
  #closedBecause: string | undefined;

  constructor(parts: HeldImageParts) {
    this.#parts = parts;
    const { bytes, appliedIndex, appliedTerm, revision, members } = parts.held.facts;
    this.bytes = bytes;
    this.appliedIndex = appliedIndex;
    this.appliedTerm = appliedTerm;
    this.revision = revision;
    this.members = members;
    // Not awaited, so that checkpoints need not wait for the Worker to start. The job fails only if the Worker has
    // ended, and `read` and `digest` then report the same error.
    parts.worker.run({ kind: "open-image", held: parts.held }).catch(() => {});
  }

  read(offset: number, length: number): Promise<Uint8Array> {
    return this.#parts.worker.run({ kind: "read", offset, length });
  }

  digest(progress?: ReportProgress): Promise<Uint8Array> {
    return this.#parts.worker.run({ kind: "digest" }, progress);
  }

  close(reason = "the database image was released"): void {
    if (this.#closedBecause !== undefined) return;
    this.#closedBecause = reason;
    this.#parts.release(reason);
  }
}
