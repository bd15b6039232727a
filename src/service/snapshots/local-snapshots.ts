/** The snapshots of this member: those in its data directory, and temporary ones. */
import { GrpcCode, StoreError } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import type { JobContext } from "../jobs";
import { SnapshotFolder } from "./snapshot-folder";
import { describeSnapshot, pieceBytesMax, type SnapshotInfo, type SnapshotVerdict } from "./snapshot-info";
import { TemporarySnapshots } from "./temporary-snapshots";

export class LocalSnapshots {
  readonly #folder: SnapshotFolder;
  readonly #temporary: TemporarySnapshots;

  constructor(
    private readonly member: MemberWith<"requests" | "storage">,
    private readonly wallMs: () => number,
  ) {
    this.#folder = new SnapshotFolder(member);
    this.#temporary = new TemporarySnapshots(member);
  }

  take(keep: boolean, before: string | undefined, context: JobContext): Promise<SnapshotInfo> {
    const isTaken = (name: string) => this.#folder.has(name) || this.#temporary.info(name) !== undefined;
    const describe = describeSnapshot(this.member.id, this.wallMs(), isTaken);
    const { snapshots, restore } = this.member.storage;
    const onCancel = (listener: () => void) => context.onCancel(listener);
    const pin = () =>
      before === undefined ? snapshots.pin(onCancel) : restore.pinPreviousState(before, onCancel);
    return (keep ? this.#folder : this.#temporary).take(pin, describe, context);
  }

  /** Temporary snapshots are not listed. */
  list(): Promise<SnapshotInfo[]> {
    return this.#folder.list();
  }

  async info(name: string): Promise<SnapshotInfo | undefined> {
    return this.#temporary.info(name) ?? this.#folder.info(name);
  }

  async read(name: string, offset: number, length: number): Promise<Uint8Array> {
    const pieceBytes = Math.min(length, pieceBytesMax);
    return this.#temporary.read(name, offset, pieceBytes) ?? this.#folder.read(name, offset, pieceBytes);
  }

  async verify(name: string, context: JobContext): Promise<SnapshotVerdict> {
    if (this.#temporary.info(name) !== undefined)
      throw new StoreError(
        GrpcCode.failedPrecondition,
        "a temporary snapshot cannot be verified on the member; verify the downloaded file",
      );
    const info = await this.#folder.info(name);
    if (info === undefined) throw new StoreError(GrpcCode.notFound, "snapshot not found");
    return this.#folder.verify(info, context);
  }

  async remove(name: string): Promise<boolean> {
    return this.#temporary.remove(name) || this.#folder.remove(name);
  }
}
