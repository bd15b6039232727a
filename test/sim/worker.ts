/** The process that runs seeds from the sources. There is one per core. */
import { plant } from "./planted";

const planted = process.argv[2];
if (planted !== undefined) plant(planted);
// Imported only now, so that the planted bug is in the loaded code.
await (await import("./serve-seeds")).serveSeeds();
