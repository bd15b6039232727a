/** Reads and writes YAML files that map keys to values. Binary data has the tag !!binary. */
import { isMap, isScalar, Lexer, parseDocument, stringify } from "yaml";
import { toBinaryString, utf8Text } from "../../bytes";
import { Problem } from "../../transport/http/problem";

/** Limits per entry, because parsing blocks the event loop. Long strings parse quickly, many tokens do not. */
const entryCharactersMax = 8 * 1024 ** 2;
const entryTokensMax = 100;

function scalar(bytes: Uint8Array): string {
  const text = utf8Text(bytes);
  if (text === undefined || /(?![\n\r\t])[\p{C}\p{Zl}\p{Zp}]/u.test(text))
    return `!!binary ${Buffer.from(bytes).toString("base64")}`;
  // Use the quoting rules of YAML 1.1, because 1.1 parsers read a bare word such as "no" as a boolean.
  return /^[\w/][\w./-]{0,200}$/.test(text)
    ? stringify(text, { version: "1.1" }).trimEnd()
    : JSON.stringify(text);
}

/** Formats a key and its value. Multi-line text becomes a block scalar if that preserves every byte. */
export function yamlEntry(key: Uint8Array, value: Uint8Array): string {
  const name = scalar(key);
  const quoted = scalar(value);
  const text = quoted.startsWith('"') ? utf8Text(value)! : "";
  const isBlock = /^\S/.test(text) && /\S\n$/.test(text) && !/\r|[ \t]\n/.test(text);
  const written = isBlock ? `|\n${text.replace(/^(?=.)/gm, "  ")}` : `${quoted}\n`;
  return name.length > 1_000 ? `? ${name}\n: ${written}` : `${name}: ${written}`;
}

/** Cuts a file before each line that begins an entry, so that entries can be parsed one at a time. */
function* entryTexts(file: Buffer): Generator<{ readonly bytes: Buffer; readonly line: number }> {
  let [start, startLine, line] = [0, 1, 1];
  for (let end = file.indexOf(0x0a); end !== -1; end = file.indexOf(0x0a, end + 1)) {
    line++;
    if (/^(?:[ \t\r\n#]|:\s|$)/.test(toBinaryString(file.subarray(end + 1, end + 3)))) continue;
    yield { bytes: file.subarray(start, end + 1), line: startLine };
    [start, startLine] = [end + 1, line];
  }
  yield { bytes: file.subarray(start), line: startLine };
}

/** Reads the entries of a file. Values are taken as written: 1.10 stays "1.10". Throws Problems. */
export function* yamlEntries(
  file: Uint8Array,
): Generator<{ readonly key: Uint8Array; readonly value: Uint8Array; readonly line: number }> {
  for (const { bytes, line } of entryTexts(Buffer.from(file.buffer, file.byteOffset, file.length))) {
    const refused = (what: string): Problem => new Problem("bad-body", `Line ${line}: ${what}.`);
    const notFlat =
      "Each entry has to be `key: value`. Put a value with a structure in quotes, or below `key: |`";
    const text = utf8Text(bytes);
    if (text === undefined || text.includes("\0")) throw refused("It is not UTF-8 text");
    if (text.startsWith("%YAML ")) continue;
    if (text.length > entryCharactersMax) throw refused("The entry is larger than 8 MiB");
    const tokens = new Lexer().lex(text).filter((token) => !/^(?:#|\s*$)/.test(token));
    if (tokens.drop(entryTokensMax).next().done !== true) throw refused(notFlat);
    const { contents, errors } = parseDocument(text, {
      schema: "failsafe",
      customTags: ["binary"],
      logLevel: "silent",
      prettyErrors: false,
    });
    if (errors[0] !== undefined) throw refused(errors[0].message);
    if (contents === null || (isScalar(contents) && contents.value === "")) continue;
    if (!isMap(contents)) throw refused(notFlat);
    const bytesOf = (node: unknown): Uint8Array => {
      if (!isScalar(node)) throw refused(notFlat);
      return node.value instanceof Uint8Array ? node.value : Buffer.from(String(node.value ?? ""));
    };
    for (const { key, value } of contents.items) yield { key: bytesOf(key), value: bytesOf(value), line };
  }
}
