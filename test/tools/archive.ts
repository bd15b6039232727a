/** Extracts fixtures without `tar`, which the quick tests must not need. */
import { runToEnd } from "./install";

// Bun.Archive is asynchronous and ignores file modes, so it runs in a process with a umask of its own.
const script = `
  const [archive, target, glob] = process.argv.slice(1);
  process.umask(0o077);
  const count = await new Bun.Archive(await Bun.file(archive).bytes()).extract(target, glob ? { glob } : {});
  if (count === 0) throw new Error("nothing was extracted");`;

/** Extracts a `.tar.gz` into `target`: all of it, or only the file or folder `entry`. */
export function extractArchive(archive: string, target: string, entry?: string): void {
  const glob = entry === undefined ? "" : `{${entry},${entry}/**}`;
  runToEnd([process.execPath, "-e", script, archive, target, glob]);
}
