/** Plans an import. The console and the REST API, and through it `keelson import`, all use this. */
import { importFileBytesMax, type ReadOptions } from "./files/formats";
import type { ImportFile } from "./files/import-file";
import { readUploadedKeys } from "./files/uploaded-keys";
import type { ServiceAccess } from "./store";
import { planWrites, type WritePlan } from "./write-plan";

/**
 * The measured peak of an import, with its Worker and garbage. Even a tiny file can reach the fixed part, because aliases,
 * nesting or a long prefix can turn it into 64 MiB of keys.
 */
const importBaseBytes = 160 * 1024 ** 2;
const importFileFactor = 5;

export function importMemoryBytes(fileBytes: number): number {
  return importBaseBytes + importFileFactor * Math.min(fileBytes, importFileBytesMax);
}

export interface ImportOptions extends ReadOptions {
  /** Prepended to every key as is. */
  readonly prefix: Uint8Array;
  /** Whether existing keys with a different value are overwritten instead of skipped. */
  readonly overwrite: boolean;
  /** How many keys the plan lists. */
  readonly listedMax: number;
  /** The revision of an earlier preview. Keys that have changed since are not written. */
  readonly unchangedSince?: bigint | undefined;
}

export interface ImportPlan extends Omit<ImportFile, "keys"> {
  /** The number of keys in the file. */
  readonly count: number;
  readonly plan: WritePlan;
}

/**
 * Throws a Problem if the file is invalid or too large, and a refusal if the user may not read one of its keys. Consumes
 * `file`, which may be empty afterwards.
 */
export async function planImport(
  access: ServiceAccess,
  file: Uint8Array,
  { prefix, overwrite, listedMax, unchangedSince, ...readOptions }: ImportOptions,
): Promise<ImportPlan> {
  const { keys, ...about } = await readUploadedKeys(file, readOptions);
  const wanted = Iterator.from(keys).map(({ key, value }) => ({
    key: prefix.length === 0 ? key : Buffer.concat([prefix, key]),
    value,
  }));
  try {
    const plan = await planWrites(access, wanted, overwrite, { shownMax: listedMax, unchangedSince });
    return { ...about, count: keys.length + about.locks, plan };
  } finally {
    keys.records.clear();
  }
}
