/** Reads and edits an `EnvironmentFile=`, in the syntax that systemd and a shell have in common. */
import { BadUsage } from "../../../config/bad-usage";

export type Variables = Readonly<Record<string, string>>;

const assignment = /^(\w+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|(?!["'])((?:[^\\]|\\.)*))$/;

/** `name` is the file's name in messages. */
export function readVariablesFile(text: string, name: string): Variables {
  const variables: Record<string, string> = {};
  for (const [index, line] of text.split("\n").entries()) {
    if (/^\s*(?:[#;]|$)/.test(line)) continue;
    const [, variable, quoted, literal, plain = ""] = assignment.exec(line.trim()) ?? [];
    // The line is not shown, because it may contain a password.
    if (variable === undefined) throw new BadUsage(`${name}:${index + 1}: expected NAME=VALUE on one line`);
    variables[variable] =
      literal ?? quoted?.replaceAll(/\\(["\\`$])/g, "$1") ?? plain.replaceAll(/\\(.)/g, "$1");
  }
  return variables;
}

/** Sets a variable, or removes it if `value` is empty. Comments and the order of lines are kept. */
export function withVariable(text: string, name: string, value: string): string {
  if (/[\n\r]/.test(value)) throw new BadUsage(`${name}: the value must not contain a line break`);
  const quoted = /^[\w@%+=:,./-]*$/.test(value) ? value : `"${value.replaceAll(/["\\`$]/g, "\\$&")}"`;
  const line = value === "" ? "" : `${name}=${quoted}\n`;
  const lines = text.replace(/(?<=[^\n])$/, "\n");
  const present = new RegExp(`^[ \\t]*${name}[ \\t]*=[^\\n]*\\n`, "gm");
  return present.test(lines) ? lines.replaceAll(present, () => line) : lines + line;
}

/** Edits the file so that it sets exactly these variables. */
export function withVariables(text: string, variables: Variables): string {
  const before = readVariablesFile(text, "keelson.env");
  return (
    Object.keys({ ...before, ...variables })
      .filter((name) => (variables[name] ?? "") !== (before[name] ?? ""))
      .reduce((edited, name) => withVariable(edited, name, variables[name] ?? ""), text)
      // Before version 254, systemd continues a comment that ends in a backslash on the next line.
      .replaceAll(/^[ \t]*[#;].*\\\n(?=[ \t]*\w)/gm, "$&\n")
  );
}
