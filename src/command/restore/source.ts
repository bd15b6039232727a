/** Opens the source of `keelson restore` as a preview on a member. */
import { accessSync, constants, statSync } from "node:fs";
import { basename } from "node:path";
import { messageOf } from "../../base/errors";
import { parseHistoryPoint } from "../../base/domain/history-point";
import { timeHint } from "../../base/text/time";
import { BadUsage } from "../../config/bad-usage";
import { BadValue, boolean, custom } from "../../config/flag-types";
import { decryptedUpload, IdentityRequired } from "../../service/restore/identities";
import { restoreIdPattern } from "../../service/restore/restore-id";
import { seriesFlag, withQuery } from "../backup/common";
import { identityHeaders } from "../backup/identity-header";
import { base64Of } from "../framework/byte-text";
import { Failure } from "../framework/failure";
import { flag, inGroup, matching, nonEmpty, type ValuesOf, wholeNumber } from "../framework/flag";
import { withProgress } from "../framework/progress";
import { progressOf, type ReportFlags } from "../framework/report";
import { historyPoint } from "../history-point";
import type { Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { sendRequest } from "../rest-request";
import { identitiesOf, identityFlags } from "../snapshot/age-files";
import { type Opening, startOpening } from "./open-preview";

/** A bare number is rejected, because "1540" or "5" was probably not meant as a revision. */
export const timeType = custom("time", (text) => {
  const kind = parseHistoryPoint(text, Date.now())?.kind;
  if (kind === "time" || kind === "moment") return text;
  throw new BadValue(`"${text}" is not ${timeHint}; for a revision, use --to-revision`);
});

export const revisionType = wholeNumber(1, 10 ** 15 - 1);

export const restoreId = matching("id", /^[0-9a-f]{16}$/, "a restore ID; see keelson restore --list");

const sources = {
  to: flag(historyPoint, "restore to a time, a revision or a named moment"),
  "to-time": flag(
    timeType,
    'restore to a time, such as "5 min ago" or 15:40 (UTC unless a zone is specified)',
  ),
  "to-revision": flag(revisionType, "restore to a revision"),
  latest: flag(boolean, "restore the latest state in the backups and the archived log"),
  backup: flag(nonEmpty("name"), "restore this backup; see keelson backup list"),
  snapshot: flag(nonEmpty("name"), "restore this stored snapshot; see keelson snapshot list"),
  file: flag(nonEmpty("file"), "upload and restore this Keelson or etcd snapshot file"),
  undo: flag(
    matching("id", new RegExp(restoreIdPattern), "a restore ID, as printed by keelson restore"),
    "undo the restore with this ID: revert the keys that it wrote, or return to the store that it replaced",
  ),
};
export const sourceNames = Object.keys(sources);

const notFromBackups = ["snapshot", "file", "undo"];
export const sourceFlags = {
  ...inGroup("Source (specify one)", sources),
  ...inGroup("Backups", {
    from: flag(
      nonEmpty("destination"),
      "restore from this backup destination, even if the point in time is still in the retained history " +
        "(default: the first destination in the schedule)",
      { conflicts: notFromBackups },
    ),
    series: { ...seriesFlag, conflicts: notFromBackups },
    identity: identityFlags.identity,
  }),
};

export type SourceFlags = ValuesOf<typeof sourceFlags> & ReportFlags;

export const pointOf = ({ to, toTime, toRevision }: SourceFlags): string | undefined =>
  to ?? toTime ?? toRevision?.toString();

/** Starts to open the source. `prefix` limits how much of the retained history is read. */
export async function openSource(
  remote: Remote,
  flags: SourceFlags,
  prefix: string | undefined,
  say: (line: string) => void,
): Promise<Opening> {
  const { file, snapshot, undo, backup, from: destination, series } = flags;
  if (file !== undefined) return upload(remote, file, flags);
  if ((snapshot ?? undo) !== undefined)
    return startOpening(remote, { path: "/previews", body: { snapshot, before: undo } });
  const headers = identityHeaders(flags, remote, say);
  const at = pointOf(flags);
  const prefix64 = prefix && base64Of(prefix);
  if (at !== undefined)
    return startOpening(remote, { path: "/previews", body: { at, prefix64, destination, series }, headers });
  const name = backup?.replace(/\.db$/, "");
  return startOpening(remote, {
    path: withQuery("/backups/previews", { destination, name, series }),
    headers,
  });
}

/** An encrypted file is decrypted here, so that the identity does not leave this machine. */
async function upload(remote: Remote, path: string, flags: SourceFlags): Promise<Opening> {
  const identities = identitiesOf(flags);
  const { size } = readableFile(path);
  // Finds a member and checks the credentials before a large file is sent.
  const { client } = await sendRequest(remote, { method: "GET", path: "/previews" });
  let readError: unknown;
  return withProgress((report) => {
    async function* content(): AsyncIterable<Uint8Array> {
      let bytes = 0;
      try {
        for await (const piece of decryptedUpload(Bun.file(path).stream(), identities, path)) {
          yield piece;
          report((bytes += piece.length), size);
        }
      } catch (error) {
        readError = error;
        throw error;
      }
    }
    return startOpening(remote, {
      path: withQuery("/preview-uploads", { name: basename(path) }),
      body: content(),
      client,
    });
  }, progressOf(flags)).catch((error: unknown) => {
    const advice = readError instanceof IdentityRequired;
    const reason =
      messageOf(readError ?? error) + (advice ? "; pass the matching private key with --identity" : "");
    throw new Failure(1, safe(`the upload failed: ${reason}`));
  });
}

function readableFile(path: string): { readonly size: number } {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) throw new BadUsage(safe(`--file: ${path} does not exist`));
  if (stats.isDirectory())
    throw new BadUsage(
      safe(`--file: ${path} is a directory; for a backup directory, use --from with --latest`),
    );
  if (stats.isFile() && stats.size === 0) throw new BadUsage(safe(`--file: ${path} is empty`));
  accessSync(path, constants.R_OK);
  return stats;
}
