/**
 * Temporary snapshots that exist only to be downloaded. Each is read from a pinned state of the database, so
 * it usually needs no copy on disk. It is released on request, after a minute without reads, or when the process
 * ends.
 */
import { GrpcCode, StoreError } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import type { JobContext } from "../jobs";
import type { SnapshotInfo } from "./snapshot-info";
import type { PinnedSnapshot } from "../../storage/ports";

/** The maximum number of temporary snapshots. Each needs a Worker thread, and may need a copy on disk. */
const temporaryMax = 4;
/**
 * A snapshot is removed if it is not read for this long. A client whose connection
 * broke can resume within this time.
 */
const unreadMsMax = 60_000;
const checkIntervalMs = 5_000;

interface OpenSnapshot {
  readonly info: SnapshotInfo;
  readonly snapshot: PinnedSnapshot;
  readAtMs: number;
}

export class TemporarySnapshots {
  readonly #open = new Map<string, OpenSnapshot>();
  #taking = 0;

  constructor(private readonly member: MemberWith) {}

  /** Takes a temporary snapshot. `describe` builds its name and metadata once its SHA-256 is known. */
  async take(
    pin: () => Promise<PinnedSnapshot>,
    describe: (snapshot: PinnedSnapshot, digest: Uint8Array) => SnapshotInfo,
    context: JobContext,
  ): Promise<SnapshotInfo> {
    if (this.#open.size + this.#taking >= temporaryMax) {
      throw new StoreError(
        GrpcCode.resourceExhausted,
        `too many snapshot downloads from this member (limit ${temporaryMax}); try again later`,
      );
    }
    this.#taking++;
    let snapshot: PinnedSnapshot | undefined;
    try {
      snapshot = await pin();
      const digest = await snapshot.digest((done, total) => context.progress(done, total));
      const info = describe(snapshot, digest);
      const open = { info, snapshot, readAtMs: this.member.monotonicMs() };
      this.#open.set(info.name, open);
      void this.#forgetWhenUnread(open);
      return info;
    } catch (error) {
      snapshot?.close();
      throw error;
    } finally {
      this.#taking--;
    }
  }

  async #forgetWhenUnread(open: OpenSnapshot): Promise<void> {
    const { name } = open.info;
    while (this.#open.get(name) === open && !this.member.stopping) {
      if (this.member.monotonicMs() - open.readAtMs >= unreadMsMax) this.remove(name);
      await this.member.pause(checkIntervalMs);
    }
  }

  info(name: string): SnapshotInfo | undefined {
    return this.#open.get(name)?.info;
  }

  /** Reads at most `length` bytes. Undefined if there is no snapshot with this name. */
  read(name: string, offset: number, length: number): Promise<Uint8Array> | undefined {
    const open = this.#open.get(name);
    if (open === undefined) return undefined;
    open.readAtMs = this.member.monotonicMs();
    return open.snapshot.read(offset, length);
  }

  /** Removes a snapshot. Returns false if there is none with this name. */
  remove(name: string): boolean {
    this.#open.get(name)?.snapshot.close();
    return this.#open.delete(name);
  }
}
