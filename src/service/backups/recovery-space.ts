/** Reports whether this member's disk can hold a restored backup beside its own data. */
import { readdir, statfs } from "node:fs/promises";
import { databaseBytesOf, restoreBytesOf } from "../../backup/restore-space";
import { type Condition, failed, notChecked, verified } from "../../base/domain/condition";
import { freeBytesOf } from "../../base/files/file-system-size";
import { bytesOf, written } from "../../base/text/format";
import { marginBytesOf } from "../../destination/free-space";
import type { MemberWith } from "../../member/member";
import { storedProgress, storedSchedule } from "../../state/backup-records";
import { previewFolderOf } from "../restore/previews";

const name = "recovery-space";
const evidenceMsMax = 60_000;

export class RecoverySpace {
  #last: { readonly shortage: string | undefined; readonly atMs: number } | undefined;

  constructor(private readonly member: MemberWith<"state">) {}

  condition(): Condition | undefined {
    if (storedSchedule(this.member.state.namedRecords)?.schedule === undefined) return undefined;
    const { shortage, atMs = -Infinity } = this.#last ?? {};
    const ageMs = this.member.monotonicMs() - atMs;
    if (shortage !== undefined) return failed(name, `The disk is too small: ${shortage}.`);
    return ageMs > evidenceMsMax
      ? notChecked(name, "The free space for restoring a backup has not been measured recently.")
      : verified(name, "There is enough free space to restore a backup.", ageMs);
  }

  /** Updates the condition. Returns the amounts in words if a restore would not fit now. */
  async measure(): Promise<string | undefined> {
    const { member } = this;
    const hasCopies = async () => (await readdir(previewFolderOf(member)).catch(() => [])).length > 0;
    const hadCopies = await hasCopies();
    const system = await statfs(member.options.dataDirectory);
    const { namedRecords } = member.state;
    const backupBytes = (storedSchedule(namedRecords)?.schedule?.to ?? []).map(
      (destination) => storedProgress(namedRecords, destination)?.newest?.databaseBytes ?? 0,
    );
    const neededBytes =
      restoreBytesOf(Math.max(databaseBytesOf(member.state), ...backupBytes)) + marginBytesOf(system);
    const [needed, free] = [neededBytes, freeBytesOf(system)].map((bytes) => written(bytesOf(bytes)));
    const shortage =
      neededBytes > freeBytesOf(system)
        ? `restoring, previewing or verifying a backup requires about ${needed} of free space, but only ${free} is available`
        : undefined;
    // An open preview or a running verification already occupies the space that this check requires.
    if (shortage === undefined || !(hadCopies || (await hasCopies())))
      this.#last = { shortage, atMs: member.monotonicMs() };
    return shortage;
  }
}
