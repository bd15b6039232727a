/** Snapshots that members keep. Any member can take, list, read, verify and remove snapshots on any other member. */
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { hex16, type MemberId } from "../../base/ids";
import { plural } from "../../base/text/format";
import type { MemberWith } from "../../member/member";
import type { JobContext } from "../jobs";
import { noteDownload } from "./last-backup";
import { LocalSnapshots } from "./local-snapshots";
import { answerSnapshotCalls, PeerSnapshots } from "./peer-protocol";
import { pieceBytesMax, type SnapshotInfo, snapshotOwner, type SnapshotVerdict } from "./snapshot-info";

/** A member that hangs must not hold up its own removal. */
const warningWaitMs = 1_000;
const partialDownloadsMax = 100;

export class StoredSnapshots {
  readonly #local: LocalSnapshots;
  /** For downloads that may be resumed: how much of each snapshot was sent without a gap. */
  readonly #sentBytes = new Map<string, number>();

  constructor(
    private readonly member: MemberWith<"cluster" | "requests" | "state" | "storage">,
    wallMs: () => number,
  ) {
    this.#local = new LocalSnapshots(member, wallMs);
    answerSnapshotCalls(member, this.#local);
  }

  /**
   * Takes a snapshot on the given member. If the job is canceled, removes the snapshot and throws.
   * If `keep` is false, the snapshot is temporary: it uses no disk space, is not listed, and expires if nobody reads
   * it.
   * If `before` is the id of a restore, the snapshot contains the state that the restore replaced.
   */
  async take(member: MemberId, job: JobContext, keep = true, before?: string): Promise<SnapshotInfo> {
    let taken: SnapshotInfo | undefined;
    try {
      taken = await this.#of(member).take(keep, before, job);
    } catch (error) {
      if (!job.canceled) throw error;
    }
    if (taken !== undefined && !job.canceled) return taken;
    // The job was canceled too late to stop the snapshot, so remove it.
    if (taken !== undefined) await this.remove(taken.name);
    throw new StoreError(GrpcCode.canceled, "canceled; the snapshot was removed");
  }

  /**
   * Lists the snapshots of all members that answer, newest first. Members for which
   * `silentNow` returns true are not asked.
   */
  async list(
    timeoutMs?: number,
    silentNow: (member: string) => boolean = () => false,
  ): Promise<{ readonly snapshots: readonly SnapshotInfo[]; readonly silent: readonly string[] }> {
    const silent: string[] = [];
    const lists = await Promise.all(
      this.member.state.cluster.members().map(async ({ ID }) => {
        const id = hex16(ID);
        try {
          if (!silentNow(id)) return await this.#peer(ID).list(timeoutMs);
        } catch {
          // A member that does not answer is reported as silent.
        }
        silent.push(id);
        return [];
      }),
    );
    const snapshots = lists.flat().sort((a, b) => b.takenAtMs - a.takenAtMs || (a.name < b.name ? -1 : 1));
    return { snapshots, silent };
  }

  /** Warnings for the removal of these members, given by name or id. A member that does not answer gets none. */
  async removalWarnings(removed: readonly string[]): Promise<string[]> {
    const leaving = this.member.state.cluster
      .members()
      .filter(({ ID, name }) => removed.includes(name) || removed.includes(hex16(ID)));
    const warnings = leaving.map(async ({ ID, name }) => {
      const { length } = await this.#peer(ID)
        .list(warningWaitMs)
        .catch(() => []);
      return length === 0
        ? []
        : `Removing ${name} drops the ${plural(length, "snapshot")} stored on it. Download any that you need first.`;
    });
    return (await Promise.all(warnings)).flat();
  }

  /** Lists the snapshots of this member only. */
  own(): Promise<readonly SnapshotInfo[]> {
    return this.#local.list();
  }

  /** Returns the properties of a snapshot. Undefined if there is none with this name. */
  async info(name: string, timeoutMs?: number): Promise<SnapshotInfo | undefined> {
    return this.#peer(this.#ownerOf(name)).info(name, timeoutMs);
  }

  /** Reads from `offset`. Returns at most `length` bytes, and at most `pieceBytesMax`. */
  read(name: string, offset: number, length: number): Promise<Uint8Array> {
    return this.#of(this.#ownerOf(name)).read(name, offset, Math.min(length, pieceBytesMax));
  }

  /** Records that the bytes from `start` up to `end` were sent to a client. Only a whole file counts as a copy. */
  async noteSent(info: SnapshotInfo, start: number, end: number): Promise<void> {
    const sentBytes = this.#sentBytes.get(info.name) ?? 0;
    if (start > sentBytes) return;
    this.#sentBytes.delete(info.name);
    if (end === info.bytes) return noteDownload(this.member.options.dataDirectory, info);
    if (this.#sentBytes.size >= partialDownloadsMax) this.#sentBytes.clear();
    this.#sentBytes.set(info.name, Math.max(sentBytes, end));
  }

  verify(name: string, job: JobContext): Promise<SnapshotVerdict> {
    return this.#of(this.#ownerOf(name)).verify(name, job);
  }

  /** Removes a snapshot. Returns false if there is none with this name. */
  remove(name: string): Promise<boolean> {
    return this.#peer(this.#ownerOf(name)).remove(name);
  }

  #ownerOf(name: string): MemberId {
    const owner = snapshotOwner(name);
    if (!this.member.state.cluster.members().some(({ ID }) => ID === owner)) throw refuse("memberNotFound");
    return owner;
  }

  /** Also used for this member itself, where a short operation needs the call's timeout. */
  #peer(id: MemberId): PeerSnapshots {
    return new PeerSnapshots(this.member, id);
  }

  #of(id: MemberId): LocalSnapshots | PeerSnapshots {
    return id === this.member.id ? this.#local : this.#peer(id);
  }
}
