/** The process that runs seeds from the sources. There is one per core. */
import { plant } from "./planted";
import type { RunOptions } from "./simulation";

export interface SeedRequest extends Omit<RunOptions, "trace"> {
  readonly seed: number;
  /** Whether the machines run in managed mode (`managed/simulation.ts`). */
  readonly managed?: boolean;
  /** Runs the seed twice, to compare the traces. */
  readonly twice?: boolean;
  /** Adds the checksums of `contents.ts` to the result. */
  readonly recordsContents?: boolean;
}

const planted = process.argv[2];
if (planted !== undefined) plant(planted);
// Imported only now, so that the planted bug is in the loaded code.
await (await import("./serve-seeds")).serveSeeds();
