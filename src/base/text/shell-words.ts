/** Quotes the arguments of commands that are displayed for the user to paste into a shell. */
import { isUtf8 } from "node:buffer";

const invisible = /[\p{C}\p{Zl}\p{Zp}]/u;

/** Quotes an argument for a shell. The result has no control characters, on which a terminal would act. */
export function shellQuoted(text: string): string {
  if (invisible.test(text)) return escaped(Buffer.from(text));
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Quotes bytes as a shell argument. Undefined if they contain a NUL byte, because arguments cannot contain one. */
export function argumentOf(bytes: Uint8Array): string | undefined {
  if (bytes.includes(0)) return undefined;
  return isUtf8(bytes) ? shellQuoted(Buffer.from(bytes).toString("utf8")) : escaped(bytes);
}

/** Writes all but printable ASCII as escapes that bash, zsh and ksh understand. */
function escaped(bytes: Uint8Array): string {
  const quoted = Buffer.from(bytes)
    .toString("latin1")
    .replace(/[^ -~]|['\\]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
  return `$'${quoted}'`;
}
