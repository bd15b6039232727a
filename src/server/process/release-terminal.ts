/** Keeps an exiting server from changing the settings of the terminal that it was started from. */
import { closeSync } from "node:fs";
import { isatty } from "node:tty";

/**
 * Closes the standard descriptors that are terminals. Call this immediately before `process.exit`. At exit, Bun would
 * otherwise restore the terminal settings that it saw at startup. For a background job those are the settings of the
 * shell's line editor, so restoring them would turn off echo and line input.
 */
export function releaseTerminal(): void {
  for (const descriptor of [0, 1, 2]) if (isatty(descriptor)) closeSync(descriptor);
}
