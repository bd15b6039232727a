/** Reads `--restore-from` and the flags that belong to it. */
import { AgeError } from "../base/crypto/age/age-error";
import { containsIdentity } from "../base/crypto/age/keys";
import { BackupError } from "../destination/backup-error";
import { fromWorkingDirectory, parseDestination, parseFileName } from "../destination/destination";
import type { RestoreSource } from "../destination/options";
import { parseRevision } from "./backups/point-text";
import type { FlagName, FlagValues, Refuse } from "./flags";
import type { ParsedFlags } from "./parsed-flags";
import type { ServerOptions } from "./server-options";

const pointFlags = ["restore-series", "restore-backup", "restore-to-revision"] as const;
type SourceValues = Pick<FlagValues, "restore-from" | (typeof pointFlags)[number]>;

export function readRestoreSettings({
  values,
  settings,
  refuse,
}: ParsedFlags): Pick<
  ServerOptions,
  "restoreFrom" | "restoreFromFile" | "restoreIdentityFile" | "preventEmptyStart"
> {
  const restoreFrom = readSource(values, refuse);
  const restoreFromFile = values["restore-from-file"] || undefined;
  if (restoreFrom !== undefined && restoreFromFile !== undefined)
    refuse("restore-from-file", "cannot be combined with --restore-from; remove one of them");
  // An empty variable counts as not set, so "off" is accepted too.
  const guarded = values["prevent-empty-start"].filter((text) => text !== "off");
  const preventEmptyStart = settings.byFlag.has("prevent-empty-start")
    ? guarded.map((text) => parsed("prevent-empty-start", text, destinationOf, refuse))
    : undefined;
  const restoreIdentityFile = values["restore-identity-file"] || undefined;
  if (containsIdentity(restoreIdentityFile ?? ""))
    refuse(
      "restore-identity-file",
      "expected a file, not a private key: other users can read process arguments",
    );
  return { restoreFrom, restoreFromFile, restoreIdentityFile, preventEmptyStart };
}

/** Parses a destination, followed by optional lines such as `series=ID`. Returns undefined for an empty text. */
export function parseRestoreFile(text: string): RestoreSource | undefined {
  const [destination = "", ...lines] = text.split("\n").flatMap((line) => line.trim() || []);
  if (/^[\w-]+=/.test(destination)) throw new Error("the first line must be the backup destination");
  const values = {
    "restore-from": destination,
    "restore-series": "",
    "restore-backup": "",
    "restore-to-revision": "",
  };
  for (const line of lines) {
    const [, key, value = ""] = /^([\w-]+)=(.*)$/.exec(line) ?? [];
    const name = pointFlags.find((flag) => flag === `restore-${key}`);
    // The line is not quoted, because the wrong file may hold a secret.
    if (name === undefined)
      throw new Error("only series=, backup= and to-revision= can follow the destination");
    values[name] = value;
  }
  return readSource(values, (name, problem) => {
    throw new Error(`${name}: ${problem}`);
  });
}

function readSource(values: SourceValues, refuse: Refuse): RestoreSource | undefined {
  if (values["restore-from"] === "") {
    const given = pointFlags.find((name) => values[name] !== "");
    return given && refuse(given, "requires --restore-from");
  }
  const [series, backup, revision] = pointFlags.map((name) => values[name] || undefined);
  if (series !== undefined && !/^[0-9a-f]{8}$/.test(series))
    refuse(
      "restore-series",
      `"${series}" is not a valid series ID (8 hexadecimal digits); see keelson snapshot list`,
    );
  const file = backup === undefined ? undefined : parseFileName(`${backup.replace(/\.db$/, "")}.db`);
  if (backup !== undefined) {
    if (file === undefined)
      refuse("restore-backup", `"${backup}" is not a valid backup name; see keelson snapshot list`);
    if (revision !== undefined) refuse("restore-backup", "cannot be combined with --restore-to-revision");
    if (series !== undefined && series !== file.series)
      refuse("restore-backup", `is not in series ${series}; remove --restore-series`);
  }
  return {
    destination: parsed("restore-from", values["restore-from"], destinationOf, refuse),
    series,
    backup: file?.name,
    revision:
      revision === undefined ? undefined : parsed("restore-to-revision", revision, parseRevision, refuse),
  };
}

function destinationOf(text: string): string {
  return parseDestination(fromWorkingDirectory(text)).text;
}

export function parsed<In, Out>(name: FlagName, text: In, parse: (text: In) => Out, refuse: Refuse): Out {
  try {
    return parse(text);
  } catch (error) {
    if (error instanceof BackupError || error instanceof AgeError) refuse(name, error.message);
    throw error;
  }
}
