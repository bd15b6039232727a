/** Reads a file with the admin token, by the same rules as the server. */
import { readFileSync } from "node:fs";
import { tokenOf } from "../transport/http/admin-access";
import { messageOf } from "../base/errors";

/** Reads the token. Error messages begin with the option name `shownAs`, and never contain the file's content. */
export function readTokenFile(path: string, shownAs: string): string {
  try {
    return tokenOf(readFileSync(path));
  } catch (error) {
    const reason = messageOf(error);
    throw new Error(`${shownAs}: ${path}: ${reason}`, { cause: error });
  }
}
