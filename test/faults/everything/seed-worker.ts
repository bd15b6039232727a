/** The process of one seed. Its forwarders and file searches would delay other seeds in the same process. */
import { runSeed, type SeedOptions } from "./seed";

const [seed, options] = process.argv.slice(2);
// The members are killed when this process exits.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => process.exit(130));
const result = await runSeed(Number(seed), JSON.parse(options!) as SeedOptions);
await Bun.write(Bun.stdout, JSON.stringify(result));
process.exit(result.problems.length === 0 ? 0 : 1);
