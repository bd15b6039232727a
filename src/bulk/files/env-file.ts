/** Reads .env files. Programs disagree about escapes, comments and variables, so each of these causes a warning. */
import { hasTypographicQuotes } from "../../base/text/typographic-quotes";
import { countNewlines } from "./file-text";
import { badLine, commonWarnings, type FoundKeys } from "./found-keys";

export const envAssignment = /^(?:export[^\S\n]+)?([\p{L}\p{N}_./-]+)[^\S\n]*=/u;

const escapes: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };
const variableWarning =
  "variables and commands after $ are not expanded. If the $ is meant literally, use single quotes";
const escapeWarning =
  "\\n, \\r and \\t in double quotes are converted to control characters. To keep the backslash, use single quotes";
const backslashWarning =
  "escapes such as \\: and \\u00FC are not decoded. Write the character itself, or use single quotes to keep the backslash";

export function readEnv(text: string, found: FoundKeys): void {
  const lineEnd = (from: number): number => {
    const newline = text.indexOf("\n", from);
    return newline === -1 ? text.length : newline;
  };
  for (let [start, line] = [0, 1]; start < text.length; line++) {
    let end = lineEnd(start);
    const content = text.slice(start, end).trimStart();
    if (content !== "" && !content.startsWith("#")) {
      const [assignment, name] = envAssignment.exec(content) ?? [];
      if (assignment === undefined)
        throw badLine(line, "expected NAME=value. Quote values that span several lines");
      const rest = content.slice(assignment.length);
      const open = end - rest.trimStart().length;
      if (text[open] !== '"' && text[open] !== "'")
        found.add(Buffer.from(name!), Buffer.from(unquotedValue(rest, line, found)), line);
      else {
        const close = closingQuote(text, open);
        if (close === undefined)
          throw badLine(line, `the value of ${name!.slice(0, 80)} has no closing quote`);
        end = lineEnd(close);
        if (!/^(?:\s*$|\s+#)/.test(text.slice(close + 1, end)))
          throw badLine(
            line,
            'unexpected text after the closing quote. Quote the whole value, and escape quotes inside it as \\"',
          );
        const inner = text.slice(open + 1, close);
        found.add(
          Buffer.from(name!),
          Buffer.from(text[open] === "'" ? inner : unescaped(inner, line, found)),
          line,
        );
        line += countNewlines(text, open, close);
      }
    }
    start = end + 1;
  }
}

function closingQuote(text: string, open: number): number | undefined {
  for (let at = open + 1; at < text.length; at++) {
    if (text[at] === text[open]) return at;
    if (text[at] === "\\" && text[open] === '"') at++;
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

function unescaped(inner: string, line: number, found: FoundKeys): string {
  const warnings = new Set<string>();
  const value = inner.replaceAll(/\\([^])|\$(?=[\w{(])/g, (match, escaped: string | undefined) => {
    if (escaped === undefined) warnings.add(variableWarning);
    else if (escaped in escapes) warnings.add(escapeWarning);
    else if (!'"\\$`'.includes(escaped)) {
      warnings.add(backslashWarning);
      return match;
    }
    return escaped === undefined ? match : (escapes[escaped] ?? escaped);
  });
  for (const warning of warnings) found.warnAt(line, warning);
  return value;
}
