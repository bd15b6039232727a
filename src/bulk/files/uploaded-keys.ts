/** Reads an uploaded file of keys in a Worker. */
import type { ReadOptions } from "./formats";
import type { ImportFile } from "./import-file";
import type { ImportFunctions } from "./import-worker";
import { PackedKeys } from "../packed-keys";
import { PackedRecords } from "../packed-records";
import { WorkerCalls } from "../../values/worker-calls";

const importWorker = new WorkerCalls<ImportFunctions>(
  () => new Worker(new URL("./import-worker.ts", import.meta.url)),
  { timeoutMs: 300_000, idleMs: 1_000 },
);

/** Throws a Problem if the file is invalid. If `file` fills its buffer, that is moved, and `file` is empty afterwards. */
export async function readUploadedKeys(file: Uint8Array, options: ReadOptions): Promise<ImportFile> {
  const { buffer } = file;
  const isMovable = buffer instanceof ArrayBuffer && buffer.byteLength === file.length;
  const { parts, ...about } = await importWorker.call(
    "read",
    isMovable ? buffer : new Uint8Array(file).buffer,
    options,
  );
  return { ...about, keys: new PackedKeys(new PackedRecords(parts)) };
}
