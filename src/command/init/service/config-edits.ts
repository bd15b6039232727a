/** A configuration file that is passed again applies only its edits, so that it does not undo later settings. */
import { checksumOf, type Copy, isInUse } from "./copies";
import type { Variables } from "./environment-file";
import { flagOf, type Given, mapFiles, without } from "./settings";

/** The record is a comment in the environment file, so that both are written and rolled back together. */
const label = "# Checksums of the settings in the last --config-file:";
const recordLine = new RegExp(`^${label}.*`, "m");
const sumOf = (value = ""): string => checksumOf(value).slice(0, 12);

export function withConfigRecord(text: string, file: Given["configFile"]): string {
  if (file === undefined) return text;
  const sums = Object.entries(file.settings).map(([name, value]) => ` ${flagOf(name)}:${sumOf(value)}`);
  const line = label + sums.join("");
  return recordLine.test(text) ? text.replace(recordLine, line) : `${line}\n${text}`;
}

/**
 * Returns the installed variables that were not deleted from the file, the file's variables that must not apply, and the
 * variables in which the service then differs from the file.
 */
export function configEdits(
  file: Given["configFile"],
  text: string | undefined,
  installed: Variables,
  copies: readonly Copy[],
): {
  readonly kept: Variables;
  readonly unedited: readonly string[];
  readonly overridden: readonly string[];
} {
  const record = recordLine.exec(text ?? "")?.[0];
  if (!file || !(record || copies.some((copy) => copy.isConverted)))
    return { kept: installed, unedited: [], overridden: [] };
  // Without a record, any difference may be a later setting.
  const had = (name: string, sum = "") => record?.includes(` ${flagOf(name)}:${sum}`) ?? true;
  const copiesOf = (name: string) => copies.filter((one) => one.variable === name && isInUse(one, installed));
  const current = mapFiles(
    installed,
    (path, name) => copiesOf(name).find((copy) => copy.path === path)?.original ?? path,
  );
  const unedited = Object.keys(file.settings).filter((name) => had(name, sumOf(file.settings[name])));
  const isDeleted = (name: string) =>
    /^KEELSON_(?!(?:DATA|WAL)_DIR$)/.test(name) && had(name) && !(name in file.settings);
  // A copy without an original is from 0.5.0, and so is older than the record.
  const isSetLater = (name: string) =>
    !record || (!had(name, sumOf(current[name])) && copiesOf(name).every((copy) => copy.original));
  const kept = without(installed, (name) => isDeleted(name) && !isSetLater(name));
  const differing = unedited.filter((name) => (current[name] ?? "") !== file.settings[name]);
  return { kept, unedited, overridden: [...differing, ...Object.keys(kept).filter(isDeleted)] };
}
