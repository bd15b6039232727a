/** Exits the server process, with or without the runtime's cleanup. */
import { closeSync } from "node:fs";
import { isatty } from "node:tty";
import { libc } from "../../storage/libc";

/**
 * Exits after a complete shutdown. Bun then checkpoints open databases, so that their files are complete without a WAL.
 *
 * Terminals are closed first, because Bun would restore the settings that it saw at startup. For a background job those
 * are the settings of the shell's line editor, so echo and line input would be turned off.
 */
export function exitCleanly(code: number): never {
  for (const descriptor of [0, 1, 2]) if (isatty(descriptor)) closeSync(descriptor);
  process.exit(code);
}

/**
 * Exits without checkpointing open databases. After a failed sync, the WAL may hold the only copy of a page, and a
 * checkpoint would truncate the WAL.
 */
export function exitWithoutCleanup(code: number): never {
  process.emit("exit", code);
  // Without the C library, a server refuses to start before it opens a database.
  libc()?._exit(code);
  exitCleanly(code);
}
