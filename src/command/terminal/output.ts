/**
 * Writes to standard output and error without `process.stdout`, whose streams take longer to load than a short command
 * runs. Writes block, so a slow reader slows the command and nothing piles up. A pipe gets the exact bytes, a terminal
 * nothing that it would obey.
 */
import { bytesOf, harmless, textOf } from "./byte-text";

/** Standard output cannot be written. */
export class OutputFailed extends Error {
  override readonly name = "OutputFailed";

  constructor(readonly code: string) {
    super(`the output cannot be written (${code})`);
  }
}

/** What `node:tty` asks too. That module would load the streams. */
const { isTTY } = (
  process as unknown as { binding(name: "tty_wrap"): { isTTY: (descriptor: number) => boolean } }
).binding("tty_wrap");
const terminals: (boolean | undefined)[] = [];

export function isTerminal(descriptor: 1 | 2): boolean {
  return (terminals[descriptor] ??= isTTY(descriptor));
}

/** Stands for the escape character in our own colours. No key or value can contain it; see `byte-text.ts`. */
const ownEscape = "\ud800[";
const styles = { bold: 1, dim: 2, red: 31, green: 32, yellow: 33, cyan: 36 } as const;
export type Style = keyof typeof styles;
let colours = false;

/** Turns colours on, if standard output is a terminal and the user has nothing against them. */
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

/** Throws {@link OutputFailed}. */
export function print(text: string): void {
  write(1, text);
}

/** Spares binary data the way through text, unless it goes to a terminal. */
export function printBytes(bytes: Uint8Array): void {
  if (isTerminal(1)) print(textOf(bytes));
  else writeBytes(1, bytes);
}

/** Every pipe takes this much whole or not at all (POSIX's PIPE_BUF). */
const atomicBytes = process.platform === "linux" ? 4096 : 512;

/**
 * As {@link printBytes}, but a few bytes for a pipe or file do without `node:fs`, which takes 3 ms to load. Nothing else
 * may be printed until it resolves.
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
