/**
 * Writes to standard output and standard error. It avoids `process.stdout`, because loading the stream modules takes
 * longer than running a short command. Writes are blocking, so no output piles up for a slow reader. A pipe gets the
 * exact bytes. For a terminal, control characters are escaped.
 */
import { bytesOf, harmless, textOf } from "./byte-text";

/** Standard output cannot be written. */
export class OutputFailed extends Error {
  override readonly name = "OutputFailed";

  constructor(readonly code: string) {
    super(`the output cannot be written (${code})`);
  }
}

/** The native function behind `isatty`. Importing `node:tty` instead would load the slow stream modules. */
const { isTTY } = (
  process as unknown as { binding(name: "tty_wrap"): { isTTY: (descriptor: number) => boolean } }
).binding("tty_wrap");
const terminals: (boolean | undefined)[] = [];

export function isTerminal(descriptor: 1 | 2): boolean {
  return (terminals[descriptor] ??= isTTY(descriptor));
}

/**
 * A placeholder for "ESC [" in our own colour codes. A real ESC would be escaped by `harmless()`, like any control
 * character. User data cannot contain the placeholder, because `textOf()` never produces this lone surrogate.
 */
const ownEscape = "\ud800[";
const styles = { bold: 1, dim: 2, red: 31, green: 32, yellow: 33, cyan: 36 } as const;
export type Style = keyof typeof styles;
let colours = false;

/** Turns colours on if standard output is a terminal, unless NO_COLOR is set or TERM is "dumb". */
export function allowColours(): void {
  colours = isTerminal(1) && !process.env["NO_COLOR"] && process.env["TERM"] !== "dumb";
}

/** Colours text for {@link print}. */
export function paint(style: Style, text: string): string {
  return colours ? `${ownEscape}${styles[style]}m${text}${ownEscape}0m` : text;
}

function write(descriptor: 1 | 2, text: string): void {
  writeBytes(
    descriptor,
    bytesOf(isTerminal(descriptor) ? harmless(text).replaceAll(ownEscape, "\x1b[") : text),
  );
}

function writeBytes(descriptor: 1 | 2, bytes: Uint8Array): void {
  const { writeSync } = process.getBuiltinModule("node:fs");
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (error) {
      const { code = "EIO" } = error as NodeJS.ErrnoException;
      if (code === "EAGAIN") Bun.sleepSync(2);
      else if (descriptor === 1) throw new OutputFailed(code);
      else return;
    }
  }
}

/** Writes text to standard output. Throws {@link OutputFailed}. */
export function print(text: string): void {
  write(1, text);
}

/** Writes bytes to standard output. If that is a terminal, control characters are escaped. */
export function printBytes(bytes: Uint8Array): void {
  if (isTerminal(1)) print(textOf(bytes));
  else writeBytes(1, bytes);
}

/** POSIX's PIPE_BUF: a write to a pipe of up to this many bytes is atomic, never partial. */
const atomicBytes = process.platform === "linux" ? 4096 : 512;

/**
 * Like {@link printBytes}, but a small write to a pipe or file avoids `node:fs`, which takes 3 ms to load. Nothing else
 * may be printed until the promise resolves.
 */
export async function printBytesAsync(bytes: Uint8Array): Promise<void> {
  if (bytes.length === 0) return;
  if (bytes.length > atomicBytes || isTerminal(1)) return printBytes(bytes);
  try {
    await Bun.write(Bun.stdout, bytes);
  } catch (error) {
    const { code = "EIO" } = error as NodeJS.ErrnoException;
    if (code !== "EAGAIN") throw new OutputFailed(code);
    printBytes(bytes);
  }
}

export function printLines(lines: readonly string[]): void {
  if (lines.length > 0) print(`${lines.join("\n")}\n`);
}

/** Writes a line to standard error. */
export function complain(line: string): void {
  write(2, `${line}\n`);
}
