/** Plans an import. The console and the REST API, and through it `keelson import`, all use this. */
import { Gate } from "../api/gate";
import type { ReadOptions } from "./files/formats";
import type { ImportFile } from "./files/import-file";
import { readUploadedKeys } from "./files/uploaded-keys";
import { importMemoryBytes } from "./memory";
import type { ServiceAccess } from "./store";
import { planWrites, type WritePlan } from "./write-plan";

/** Files are parsed one at a time. Each waiting file is held in memory. */
const parsing = new Gate(1, 32);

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
  options: ImportOptions,
): Promise<ImportPlan> {
  const { name, format, encoding, indexLists, prefix } = options;
  const estimateBytes = importMemoryBytes(file.length);
  const { planned } = await parsing.pass(async () => {
    const parsed = await readUploadedKeys(file, { name, format, encoding, indexLists });
    const keyBytes = parsed.keys.records.bytes + parsed.keys.length * prefix.length;
    const started = { planned: planParsed(access, parsed, options) };
    // A failure must not count as unhandled while the gate is being left.
    started.planned.catch(() => {});
    // The keys are in memory twice while they are planned. If the estimate does not cover that, the next file must wait.
    if (2 * keyBytes > estimateBytes) await started.planned;
    return started;
  }, access.call);
  return planned;
}

async function planParsed(
  access: ServiceAccess,
  { keys, ...about }: ImportFile,
  { prefix, overwrite, listedMax, unchangedSince }: ImportOptions,
): Promise<ImportPlan> {
  const wanted = Iterator.from(keys).map(({ key, value }) => ({
    key: prefix.length === 0 ? key : Buffer.concat([prefix, key]),
    value,
  }));
  try {
    const plan = await planWrites(access, wanted, overwrite, { shownMax: listedMax, unchangedSince });
    return { ...about, count: keys.length, plan };
  } finally {
    keys.records.clear();
  }
}
