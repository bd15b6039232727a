/** Reads a file with the admin token or an identity provider's token, by the same rules as the server. */
import { statSync } from "node:fs";
import { attempt, withContext } from "../base/attempt";
import { tokenOf } from "../transport/http/access/admin-access";
import { pasteWarningOf, readSmallFile } from "../base/files/secret-file";
import { complain } from "./framework/output";

/** Reads the token. Error messages begin with the option name `shownAs`, and never contain the file's content. */
export function readTokenFile(path: string, shownAs: string, warn?: (warning: string) => void): string {
  return withContext(`${shownAs}: ${path}`, () => {
    const token = tokenOf(readSmallFile(path));
    const warning = pasteWarningOf(token, "token");
    if (warning !== undefined) warn?.(`${shownAs}: ${path}: ${warning}`);
    return token;
  });
}

/** Returns a function that gives the file's current token. Throws like {@link readTokenFile} if there is none now. */
export function followTokenFile(path: string, shownAs: string): () => string {
  let version = versionOf(path);
  let token = readTokenFile(path, shownAs, (warning) => complain(`Warning: ${warning}`));
  return () => {
    const current = versionOf(path);
    // Reading fails while the file is being replaced.
    const next = current && current !== version && attempt(() => readTokenFile(path, shownAs));
    if (next) [token, version] = [next, current];
    return token;
  };
}

/** Undefined for a missing file, and for a pipe, which can be read only once. */
function versionOf(path: string): string | undefined {
  const stats = attempt(() => statSync(path, { bigint: true }));
  return stats?.isFile() ? `${stats.ino} ${stats.size} ${stats.ctimeNs}` : undefined;
}
