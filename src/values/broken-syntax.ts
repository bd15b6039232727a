/** Detects an edit that turns valid JSON or YAML into something else. */
import { utf8Text } from "../base/bytes";
import { jsonFault, type JsonFault as SyntaxFault } from "../base/text/json-fault";
import { parsedBytesMax } from "./field-diff";

/** JSON is checked without building a tree, so it may be larger than YAML. */
const jsonBytesMax = 2 * 1024 ** 2;

export interface BrokenSyntax extends SyntaxFault {
  readonly format: "JSON" | "YAML";
}

export function describeFault({ line, column, cause }: SyntaxFault): string {
  return `line ${line}, column ${column}: ${cause}`;
}

/**
 * Returns the first error in `after`, if `before` was a valid object, mapping or list. Scalars do not count, because
 * most plain text is a YAML scalar. Values that exceed the limits of the parsers are not checked.
 */
export async function brokenSyntax(before: Uint8Array, after: Uint8Array): Promise<BrokenSyntax | undefined> {
  const bytesMax = Math.max(before.length, after.length);
  const old = bytesMax > jsonBytesMax || before.includes(0) ? undefined : utf8Text(before);
  if (old === undefined) return undefined;
  const text = utf8Text(after);
  const notText = { line: 1, column: 1, cause: "the value is not UTF-8 text" };
  if (/^\s*[{[]/.test(old) && jsonFault(old) === undefined) {
    const fault = text === undefined ? notText : jsonFault(text);
    return fault && { format: "JSON", ...fault };
  }
  if (bytesMax > parsedBytesMax) return undefined;
  const { yamlFault } = await import("./yaml-layout");
  if (yamlFault(old) !== undefined) return undefined;
  const fault = text === undefined ? notText : yamlFault(text);
  return typeof fault === "object" ? { format: "YAML", ...fault } : undefined;
}
