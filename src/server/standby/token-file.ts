/** The admin token that a standby makes for itself. */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { attempt } from "../../base/attempt";
import { messageOf } from "../../base/errors";
import { readSmallFile } from "../../base/files/secret-file";
import type { Logger } from "../../base/log";
import { tokenOf } from "../../transport/http/access/admin-access";

/** Creates the file if it has no token. If that fails, nobody knows the token, so the member stays closed. */
export function openTokenFile(file: string, log: Logger): string {
  let token = attempt(() => tokenOf(readSmallFile(file)));
  try {
    if (token === undefined) writeFileSync(file, `${(token = randomBytes(24).toHex())}\n`, { mode: 0o600 });
    log.info("the source requires credentials, so this standby has an admin token", { file });
  } catch (error) {
    log.warn("could not write the standby's admin token; restart the member with --admin-token-file", {
      error: messageOf(error),
    });
  }
  return token!;
}
