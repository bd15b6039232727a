/**
 * Upper estimates of how much a member's memory grows during a bulk operation, garbage and the Worker included. They were
 * measured with a memory limit of 512 MiB. With several GiB, the runtime may leave more garbage.
 */
import { selectedKeysMax } from "./selection";
import { planBytesMax } from "./write-plan";

const mebibyte = 1024 ** 2;

/**
 * For previewing or importing a file of this size. Most files need less than half of it. The costliest small files are
 * YAML with a token in each byte, and the costliest large ones are JSON with a single value.
 *
 * Aliases, nesting or a long prefix can turn even a tiny file into 64 MiB of keys. That is not included, and
 * `import-plan.ts` plans only one such file at a time.
 */
export function importMemoryBytes(fileBytes: number): number {
  return 8 * mebibyte + Math.min(2_000 * fileBytes, 160 * mebibyte) + 5 * fileBytes;
}

/** For planning a copy, rename or undo of `keys` keys, whose names and values have `bytes` bytes together. */
export function rewriteMemoryBytes(keys: number, bytes: number): number {
  const garbageBytes = Math.min(4_096 * keys + 4 * bytes, 48 * mebibyte);
  return (
    4 * mebibyte + garbageBytes + 500 * Math.min(keys, selectedKeysMax) + 2 * Math.min(bytes, planBytesMax)
  );
}
