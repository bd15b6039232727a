/** Parses import files. The file and the keys are moved between the threads instead of being copied. */
import { Moved } from "../../base/worker-thread";
import type { ReadOptions } from "./formats";
import { readImport } from "./import-file";
import { offer } from "../../values/worker-calls";

const functions = {
  async read(file: ArrayBuffer, options: ReadOptions) {
    try {
      const { keys, ...about } = await readImport(new Uint8Array(file), options);
      const { parts } = keys.records;
      return new Moved({ ...about, parts }, [...parts.chunks, parts.spans.buffer]);
    } finally {
      // Frees the file now. An idle Worker collects no garbage.
      file.transfer(0);
    }
  },
};

export type ImportFunctions = typeof functions;

offer(functions);
