/** Reads .env files. Programs disagree about escapes, comments and variables, so each of these causes a warning. */
import { hasTypographicQuotes } from "../../base/text/typographic-quotes";
import { countNewlines, lineEndOf } from "./file-text";
import { badLine, commonWarnings, type FoundKeys } from "./found-keys";

export const envAssignment = /^(?:export[^\S\n]+)?([\p{L}\p{N}_./-]+)[^\S\n]*=/u;

const [doubleQuote, singleQuote, backslash, dollar] = [0x22, 0x27, 0x5c, 0x24];
const escapes: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };
const variableWarning =
  "variables and commands after $ are not expanded. If the $ is meant literally, use single quotes";
const escapeWarning =
  "\\n, \\r and \\t in double quotes are converted to control characters. To keep the backslash, use single quotes";
const backslashWarning =
  "escapes such as \\: and \\u00FC are not decoded. Write the character itself, or use single quotes to keep the backslash";

export function readEnv(text: Buffer, found: FoundKeys): void {
  for (let [start, line] = [0, 1]; start < text.length; line++) {
    let end = lineEndOf(text, start);
    const content = text.toString("utf8", start, end).trimStart();
    if (content !== "" && !content.startsWith("#")) {
      const [assignment, name] = envAssignment.exec(content) ?? [];
      if (assignment === undefined)
        throw badLine(line, "expected NAME=value. Quote values that span several lines");
      const rest = content.slice(assignment.length);
      const open = end - Buffer.byteLength(rest.trimStart());
      if (text[open] !== doubleQuote && text[open] !== singleQuote)
        found.add(Buffer.from(name!), Buffer.from(unquotedValue(rest, line, found)), line);
      else {
        const close = closingQuote(text, open);
        if (close === undefined)
          throw badLine(line, `the value of ${name!.slice(0, 80)} has no closing quote`);
        end = lineEndOf(text, close);
        if (!/^(?:\s*$|\s+#)/.test(text.toString("utf8", close + 1, end)))
          throw badLine(
            line,
            'unexpected text after the closing quote. Quote the whole value, and escape quotes inside it as \\"',
          );
        const inner = text.subarray(open + 1, close);
        found.add(
          Buffer.from(name!),
          text[open] === singleQuote ? inner : unescaped(inner, line, found),
          line,
        );
        line += countNewlines(text, open, close);
      }
    }
    start = end + 1;
  }
}

function closingQuote(text: Uint8Array, open: number): number | undefined {
  for (let at = open + 1; at < text.length; at++) {
    if (text[at] === text[open]) return at;
    if (text[at] === backslash && text[open] === doubleQuote) at++;
  }
  return undefined;
}

function unquotedValue(rest: string, line: number, found: FoundKeys): string {
  const comment = /\s#/.exec(rest);
  const value = rest.slice(0, comment?.index).trim();
  if (comment !== null) found.warnAt(line, commonWarnings.comment);
  if (/\$[\w{(]/.test(value)) found.warnAt(line, variableWarning);
  if (hasTypographicQuotes(value)) found.warnAt(line, commonWarnings.typographic);
  if (/\\./.test(value)) found.warnAt(line, backslashWarning);
  if (value.endsWith("\\"))
    found.warnAt(line, "a trailing backslash is imported literally and does not continue the line");
  return value;
}

/** Works on bytes, because replacing in a string needs 60 bytes of memory for each escape. */
function unescaped(inner: Buffer, line: number, found: FoundKeys): Uint8Array {
  if (!inner.includes(backslash) && !inner.includes(dollar)) return inner;
  const warnings = new Set<string>();
  const value = new Uint8Array(inner.length);
  let end = 0;
  for (let at = 0; at < inner.length; at++) {
    const byte = inner[at]!;
    value[end++] = byte;
    if (byte !== backslash && byte !== dollar) continue;
    const next = String.fromCharCode(inner[at + 1] ?? 0);
    if (byte === dollar) {
      if (/[\w{(]/.test(next)) warnings.add(variableWarning);
    } else if (next in escapes || '"\\$`'.includes(next)) {
      if (next in escapes) warnings.add(escapeWarning);
      value[end - 1] = (escapes[next] ?? next).charCodeAt(0);
      at++;
    } else warnings.add(backslashWarning);
  }
  for (const warning of warnings) found.warnAt(line, warning);
  return value.subarray(0, end);
}
