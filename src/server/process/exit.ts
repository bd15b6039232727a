/** Ends the server's process. */
import { libc } from "../../storage/libc";

/**
 * Exits without the cleanup of `process.exit`, which does harm in two ways:
 *
 * - It checkpoints open databases and truncates their WALs. After a failed sync, a WAL may hold the only copy of a page.
 * - It restores the terminal settings that Bun saw at startup. For a background job those are the settings of the
 *   shell's line editor, so echo and line input would be turned off.
 */
export function exitWithoutCleanup(code: number): never {
  process.emit("exit", code);
  // Without the C library, a server refuses to start before it opens a database.
  libc()?._exit(code);
  process.exit(code);
}
