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

interface ConfigEdits {
  /** The installed variables, without those that were deleted from the file and have not been set in another way since. */
  readonly kept: Variables;
  /** The file's variables that must not apply, because they are the same as when the file was last passed. */
  readonly unedited: readonly string[];
  /** The variables whose resulting values differ from the configuration file. */
  readonly overridden: readonly string[];
}

/** Deleting the data or log directory setting from the file has no effect, because the service would start without its data. */
const isDeletable = (name: string): boolean => /^KEELSON_(?!(?:DATA|WAL)_DIR$)/.test(name);

/** `text` is the installed environment file, and `installed` has its variables. */
export function configEdits(
  file: Given["configFile"],
  text: string | undefined,
  installed: Variables,
  copies: readonly Copy[],
): ConfigEdits {
  const record = recordLine.exec(text ?? "")?.[0];
  // `copies.json` can list a converted file whose settings were not recorded, if release 0.5.0 installed the service.
  const isFirstFile = record === undefined && !copies.some((copy) => copy.isConverted);
  if (file === undefined || isFirstFile) return { kept: installed, unedited: [], overridden: [] };
  // Without a record, any difference may be a later setting.
  const lastFileHad = (name: string) => record === undefined || record.includes(` ${flagOf(name)}:`);
  const lastFileHadValue = (name: string, value: string | undefined) =>
    record === undefined || record.includes(` ${flagOf(name)}:${sumOf(value)}`);
  const copiesOf = (name: string) => copies.filter((one) => one.variable === name && isInUse(one, installed));
  // The file names originals, while the installed variables name their copies.
  const current = mapFiles(
    installed,
    (path, name) => copiesOf(name).find((copy) => copy.path === path)?.original ?? path,
  );
  const unedited = Object.keys(file.settings).filter((name) => lastFileHadValue(name, file.settings[name]));
  const isDeleted = (name: string) => isDeletable(name) && lastFileHad(name) && !(name in file.settings);
  // A copy without an original is from 0.5.0, and so is older than the record.
  const predatesRecord = (name: string) => copiesOf(name).some((copy) => !copy.original);
  const isSetLater = (name: string): boolean => {
    if (record === undefined) return true;
    return !lastFileHadValue(name, current[name]) && !predatesRecord(name);
  };
  const kept = without(installed, (name) => isDeleted(name) && !isSetLater(name));
  const differing = unedited.filter((name) => (current[name] ?? "") !== file.settings[name]);
  return { kept, unedited, overridden: [...differing, ...Object.keys(kept).filter(isDeleted)] };
}
