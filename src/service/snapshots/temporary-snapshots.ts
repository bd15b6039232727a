/**
 * Temporary snapshots that exist only to be downloaded. Each is read from a pinned state of the database, so
 * it needs no copy on disk. It is released on request, after a minute without reads, or when the process
 * ends.
 */
import { GrpcCode, StoreError } from "../../base/errors";
import type { Member } from "../../member/member";
import type { JobContext } from "../jobs";
import type { SnapshotInfo } from "./stored-snapshots";
import type { PinnedSnapshot } from "../../storage/jobs/pinned-snapshot";

/** The maximum number of temporary snapshots. Physical compaction is paused while any of them exists. */
const temporaryMax = 4;
/**
 * A snapshot is removed if it is not read for this long. A client whose connection
 * broke can resume within this time.
 */
const unreadMsMax = 60_000;
const lookMs = 5_000;

interface Passing {
  readonly info: SnapshotInfo;
  readonly snapshot: PinnedSnapshot;
  readAtMs: number;
}

export class TemporarySnapshots {
  readonly #member: Member;
  readonly #passing = new Map<string, Passing>();
  #taking = 0;

  constructor(member: Member) {
    this.#member = member;
  }

  /** Takes a temporary snapshot. `describe` builds its name and metadata once its SHA-256 is known. */
  async take(
    pin: () => Promise<PinnedSnapshot>,
    describe: (snapshot: PinnedSnapshot, digest: Uint8Array) => SnapshotInfo,
    context: JobContext,
  ): Promise<SnapshotInfo> {
    if (this.#passing.size + this.#taking >= temporaryMax) {
      throw new StoreError(
        GrpcCode.resourceExhausted,
        `${temporaryMax} snapshots are being downloaded from this member`,
      );
    }
    this.#taking++;
    try {
      const snapshot = await pin();
      try {
        const digest = await snapshot.digest((done, total) => context.progress(done, total));
        const info = describe(snapshot, digest);
        const passing = { info, snapshot, readAtMs: this.#member.monotonicMs() };
        this.#passing.set(info.name, passing);
        void this.#forgetWhenUnread(passing);
        return info;
      } catch (error) {
        snapshot.close();
        throw error;
      }
    } finally {
      this.#taking--;
    }
  }

  async #forgetWhenUnread(passing: Passing): Promise<void> {
    const { name } = passing.info;
    while (this.#passing.get(name) === passing && !this.#member.stopping) {
      if (this.#member.monotonicMs() - passing.readAtMs >= unreadMsMax) this.remove(name);
      await this.#member.pause(lookMs);
    }
  }

  info(name: string): SnapshotInfo | undefined {
    return this.#passing.get(name)?.info;
  }

  /** Reads at most `length` bytes. Undefined if there is no snapshot with this name. */
  read(name: string, offset: number, length: number): Promise<Uint8Array> | undefined {
    const passing = this.#passing.get(name);
    if (passing === undefined) return undefined;
    passing.readAtMs = this.#member.monotonicMs();
    return passing.snapshot.read(offset, length);
  }

  /** Removes a snapshot. Returns false if there is none with this name. */
  remove(name: string): boolean {
    this.#passing.get(name)?.snapshot.close();
    return this.#passing.delete(name);
  }
}
