/**
 * Writes to standard output and standard error. It avoids `process.stdout`, because loading the stream modules takes
 * longer than running a short command. Writes are blocking, so no output piles up for a slow reader. A pipe gets the
 * exact bytes. For a terminal, control characters are escaped.
 */
import { writeSync } from "node:fs";
import { isatty } from "node:tty";
import { bytesOf, harmless, textOf } from "./byte-text";

/** Standard output cannot be written. */
export class OutputFailed extends Error {
  override readonly name = "OutputFailed";

  constructor(readonly code: string) {
    super(`cannot write to standard output (${code})`);
  }
}

const terminals: (boolean | undefined)[] = [];

export function isTerminal(descriptor: 1 | 2): boolean {
  return (terminals[descriptor] ??= isatty(descriptor));
}

/**
 * A placeholder for "ESC [" in our own colour codes. A real ESC would be escaped by `harmless()`, like any control
 * character. User data cannot contain the placeholder, because `textOf()` never produces this lone surrogate.
 */
const ownEscape = "\ud800[";
const styles = { bold: 1, dim: 2, inverse: 7, red: 31, green: 32, yellow: 33, cyan: 36 } as const;
export type Style = keyof typeof styles;

/** The write errors on standard output after which a command continues. Others throw {@link OutputFailed}. */
export type IgnoredErrors = "none" | "closedPipe" | "all";

let colours = false;
let ignored: IgnoredErrors = "none";

/** Colours also need a terminal on standard output, and are off if NO_COLOR is set or TERM is "dumb". */
export function configureOutput(options: { allowsColours: boolean; ignoredErrors: IgnoredErrors }): void {
  colours =
    options.allowsColours && isTerminal(1) && !process.env["NO_COLOR"] && process.env["TERM"] !== "dumb";
  ignored = options.ignoredErrors;
}

/** Colours text for {@link print}. */
export function paint(style: Style, text: string, escape = ownEscape): string {
  return colours ? `${escape}${styles[style]}m${text}${escape}0m` : text;
}

function write(descriptor: 1 | 2, text: string): boolean {
  return writeBytes(
    descriptor,
    bytesOf(isTerminal(descriptor) ? harmless(text).replaceAll(ownEscape, "\x1b[") : text),
  );
}

function writeBytes(descriptor: 1 | 2, bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (error) {
      const { code = "EIO" } = error as NodeJS.ErrnoException;
      const isIgnored =
        descriptor === 2 || ignored === "all" || (ignored === "closedPipe" && code === "EPIPE");
      if (code === "EAGAIN") Bun.sleepSync(2);
      else if (isIgnored) return false;
      else throw new OutputFailed(code);
    }
  }
  return true;
}

/** Writes text to standard output. Returns false after an ignored error. Throws {@link OutputFailed}. */
export function print(text: string): boolean {
  return write(1, text);
}

/** Like {@link print}, but keeps real colour codes. The caller must have escaped all data in the text. */
export function printPainted(text: string): boolean {
  return print(isTerminal(1) ? text.replaceAll("\x1b[", ownEscape) : text);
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

const ignoreError = (): void => {};

/** The stream of a terminal, for code that moves the cursor. Write errors are ignored, because the terminal may hang up. */
export function outputStream(descriptor: 1 | 2): NodeJS.WriteStream {
  const stream = descriptor === 1 ? process.stdout : process.stderr;
  return stream.off("error", ignoreError).on("error", ignoreError);
}
