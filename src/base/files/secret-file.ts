/** Reads files with keys, secrets, tokens and passwords. No error quotes their content. */
import { closeSync, openSync, readSync } from "node:fs";
import { pasteMistakeOf } from "./paste-mistakes";
import { BadText, readSavedText } from "./saved-text";
import { hidden, hiddenPathProblem } from "./secret-path";

/**
 * Also reads a pipe, so that a key from a secret manager never touches the disk. The limit keeps a wrong path, such as
 * /dev/zero, from being read for ever. Throws {@link BadText} or the error of the system call.
 */
export function readSmallFile(path: string, bytesMax = 64 * 1024): Buffer {
  if (path === hidden) throw new BadText(hiddenPathProblem);
  const bytes = Buffer.alloc(bytesMax + 1);
  let length = 0;
  const file = openSync(path, "r");
  try {
    for (let read = 1; read > 0 && length < bytes.length; length += read)
      read = readSync(file, bytes, length, bytes.length - length, null);
  } finally {
    closeSync(file);
  }
  if (length > bytesMax) throw new BadText(`is larger than ${bytesMax} bytes; check the path`);
  return bytes.subarray(0, length);
}

/** The lines that are neither blank nor comments. They are not trimmed, because spaces are part of a password. */
export function secretLinesOf(text: string): string[] {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  // A generated password can begin with "#", so a file of one word has no comment.
  if (lines.length === 1 && /^#[^ ]+$/.test(lines[0]!.trim())) return lines;
  return lines.filter((line) => !line.trimStart().startsWith("#"));
}

/** The only line with a value, or "" for an empty file. `what` names the value in errors. Throws {@link BadText}. */
export function onlySecretOf(content: Uint8Array, what: string): string {
  const text = readSavedText(content);
  const [first, ...others] = secretLinesOf(text);
  if (first === undefined && text.trim() !== "")
    throw new BadText(`has only comments; add the ${what} on a line that does not begin with "#"`);
  if (others.length === 0) return first ?? "";
  const mistake = isEnvironmentFile(text) ? undefined : pasteMistakeOf([first, ...others].join("\n"));
  if (mistake !== undefined) throw new BadText(mistake);
  const form = isEnvironmentFile(text) ? "is an environment file (NAME=value)" : "has several lines";
  throw new BadText(`${form}; it must contain only the ${what}`);
}

/** A warning about a secret that is usable, but probably not what its author meant. */
export function pasteWarningOf(secret: string, what: string): string | undefined {
  const mistake =
    pasteMistakeOf(secret) ??
    (secret === secret.trim() ? undefined : "begins or ends with a space; remove it");
  return mistake && `the ${what} is used exactly as written, but it ${mistake}`;
}

/** Like {@link pasteWarningOf}, for the content of the password file of `user`. */
export function passwordWarningOf(password: string, user: string): string | undefined {
  return password.startsWith(`${user}:`)
    ? "the password is used exactly as written, but it begins with the user name, as in NAME:PASSWORD; keep only the password"
    : pasteWarningOf(password, "password");
}

/** Whether a text consists of lines such as NAME=value, apart from comments. */
export function isEnvironmentFile(text: string): boolean {
  const lines = secretLinesOf(text);
  return lines.length > 0 && lines.every((line) => /^\s*(?:export +)?[A-Z][A-Z\d_]*=/.test(line));
}
