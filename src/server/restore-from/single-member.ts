/** `--restore-from` without `--peers`. */
import { BackupError } from "../../destination/backup-error";
import { messageOf } from "../../base/errors";
import type { Founding } from "../../member/membership/bootstrap";
import type { RestoreHook } from "../../bootstrap/managed/io";
import type { RestorerParts } from "./restorer";

const retryMs = 5_000;

/** Waits while the destination is unavailable. Any other problem needs the operator, and ends the start. */
export async function restoreSingleMember(
  hook: RestoreHook,
  founding: Founding,
  { clock, log }: Pick<RestorerParts, "clock" | "log">,
): Promise<void> {
  const progress = (message: string) => log.info(message);
  for (let reported = ""; ; await new Promise<void>((resolve) => void clock.after(retryMs, resolve))) {
    try {
      return await hook.build(await hook.choose(progress), founding, progress);
    } catch (error) {
      const message = `cannot restore from ${hook.source}: ${messageOf(error)}`;
      if (!(error instanceof BackupError) || error.kind !== "unavailable")
        throw new Error(message, { cause: error });
      if (message !== reported) log.warn(message, { retryInMs: retryMs });
      reported = message;
    }
  }
}
