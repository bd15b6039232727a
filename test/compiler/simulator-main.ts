/** The entry point of the compiled simulator. It replaces `sim/worker.ts`, which needs the sources to plant bugs. */
import { promisify } from "node:util";
import { gunzip, gunzipSync, gzip, gzipSync, type ZlibOptions } from "node:zlib";
import { serveSeeds } from "../sim/serve-seeds";
import { interpretedCount } from "./interpreted";

// Compression must not finish in another thread. `sim/traps.ts` replaces these exports, which an executable cannot do.
Object.defineProperty(gzip, promisify.custom, {
  value: async (bytes: Uint8Array, options: ZlibOptions) => gzipSync(bytes, options),
});
Object.defineProperty(gunzip, promisify.custom, {
  value: async (bytes: Uint8Array, options: ZlibOptions) => gunzipSync(bytes, options),
});

await serveSeeds();
process.stderr.write(`interpreted: ${interpretedCount()}\n`);
