/** Reads a file with the admin token, by the same rules as the server. */
import { tokenOf } from "../transport/http/access/admin-access";
import { messageOf } from "../base/errors";
import { readSmallFile } from "../base/files/secret-file";

/** Reads the token. Error messages begin with the option name `shownAs`, and never contain the file's content. */
export function readTokenFile(path: string, shownAs: string): string {
  try {
    return tokenOf(readSmallFile(path));
  } catch (error) {
    const reason = messageOf(error);
    throw new Error(`${shownAs}: ${path}: ${reason}`, { cause: error });
  }
}
