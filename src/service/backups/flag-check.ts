/** Reports flags that contradict the backup schedule. It can change at any time, and they matter only in a disaster. */
import { readFile } from "node:fs/promises";
import { parseRestoreFile } from "../../config/restore-settings";
import type { MemberWith } from "../../member/member";
import { type Flags, judgeFlags } from "./flag-conflicts";

const rereadMs = 5_000;

export async function watchBackupFlags(
  member: MemberWith<"conditions" | "state">,
  flags: Flags,
): Promise<void> {
  let { restoreFrom } = flags;
  member.conditions.add(() => judgeFlags(member.state.namedRecords, { ...flags, restoreFrom }));
  for (; flags.restoreFromFile !== undefined && !member.stopping; await member.pause(rereadMs)) {
    // An unusable file restores nothing.
    restoreFrom = await readFile(flags.restoreFromFile, "utf8")
      .then(parseRestoreFile)
      .catch(() => undefined);
  }
}
