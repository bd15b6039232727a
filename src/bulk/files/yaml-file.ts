/** Reads a YAML file that maps keys to values. Values stay as written: 1.10, 010 and no are text. */
import {
  Composer,
  type CST,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  type ParsedNode,
  Parser,
  type Scalar,
  visit,
  type YAMLMap,
} from "yaml";
import { emptyBytes, toBinaryString } from "../../base/bytes";
import { countOf } from "../../base/text/format";
import { hasTypographicQuotes } from "../../base/text/typographic-quotes";
import { tagProblem, unknownAliasText, yamlErrorText } from "../../base/text/yaml-errors";
import { nestingMax } from "../../values/nesting";
import { linesOf } from "./file-text";
import { badLine, commonWarnings, type FoundKeys, joinedKey, unexpectedList, utf8Of } from "./found-keys";

/** Limits for one top-level entry. The parser needs hundreds of bytes of memory for each token and each line. */
const entryCharactersMax = 8 * 1024 ** 2;
const entryTokensMax = 200_000;
const entryLinesMax = 300_000;
/** Aliases can multiply nodes without creating keys, so each visit counts toward the size limit. */
const nodeBytes = 32;

/** One top-level entry. */
interface Section {
  readonly text: string;
  readonly line: number;
}

/** Cuts a file before each line that begins a top-level entry, so that entries can be parsed one at a time. */
function* sectionsOf(text: Buffer): Generator<Section> {
  let [sectionStart, startLine] = [0, 1];
  let isFlow = false;
  for (const { line, start, end } of linesOf(text)) {
    if (line - startLine > entryLinesMax)
      throw badLine(startLine, `the entry has more than ${countOf(entryLinesMax)} lines`);
    // Only the first two characters matter, and each has at most four bytes.
    const content = text.toString("utf8", start, Math.min(end, start + 8));
    if (!isFlow && start > sectionStart && !/^(?:[ \t#}\]]|[:-](?:\s|$)|$)/.test(content)) {
      yield { text: text.toString("utf8", sectionStart, start), line: startLine };
      [sectionStart, startLine] = [start, line];
    }
    isFlow ||= content.startsWith("{");
  }
  yield { text: text.toString("utf8", sectionStart), line: startLine };
}

interface Member {
  readonly name: Uint8Array;
  readonly value: ParsedNode | null;
  readonly line: number;
}

export function readYaml(text: Buffer, found: FoundKeys, indexLists: boolean): void {
  const reader = new YamlReader(found, indexLists);
  for (const section of sectionsOf(text)) if (!section.text.startsWith("%YAML ")) reader.read(section);
}

class YamlReader {
  readonly #anchors = new Map<string, ParsedNode>();
  readonly #aliased = new WeakMap<ParsedNode, ParsedNode>();
  readonly #lines = new WeakMap<object, number>();
  /** The number of tokens in earlier sections that stay in memory because they define anchors. */
  #retainedTokens = 0;

  constructor(
    private readonly found: FoundKeys,
    private readonly indexLists: boolean,
  ) {}

  read(section: Section): void {
    for (const root of this.#parse(section)) {
      if (isScalar(root) && root.value === "") continue;
      if (!isMap(root)) {
        const cause = isSeq(root) ? "not a list" : "with a space after the colon";
        throw badLine(this.#lines.get(root)!, `expected "key: value", ${cause}`);
      }
      for (const member of this.#members(root, 0)) this.#add(member.name, member, 1);
    }
  }

  *#parse({ text, line }: Section): Generator<ParsedNode> {
    if (text.length > entryCharactersMax) throw badLine(line, "the entry is larger than 8 MiB");
    const counter = new LineCounter();
    counter.addNewLine(0);
    const parser = new Parser(counter.addNewLine);
    const parsed: CST.Token[] = [];
    let tokens = 0;
    for (const token of new Lexer().lex(text)) {
      if (++tokens + this.#retainedTokens > entryTokensMax)
        throw badLine(
          line,
          "the top-level entry is too large to parse. Split it into several entries, or use JSON",
        );
      if (parser.stack.length > nestingMax)
        throw badLine(line, `the entry is nested more than ${nestingMax} levels deep`);
      parsed.push(...parser.next(token));
    }
    parsed.push(...parser.end());
    // An error at the end of the text belongs to its last line.
    const lineAt = (offset: number): number =>
      line - 1 + counter.linePos(Math.min(offset, text.length - 1)).line;
    // The library's check for duplicate keys takes quadratic time. `FoundKeys` detects them instead.
    const composer = new Composer({
      schema: "failsafe",
      customTags: ["binary"],
      logLevel: "silent",
      uniqueKeys: false,
    });
    let hasAnchors = false;
    for (const { contents, errors } of composer.compose(parsed)) {
      if (errors[0] !== undefined) {
        const noBreak = text.search(/^[^:\n]*:\u00a0/m);
        throw noBreak === -1
          ? badLine(lineAt(errors[0].pos[0]), yamlErrorText(errors[0]))
          : badLine(lineAt(noBreak), "a no-break space follows the colon. Use a regular space");
      }
      if (contents === null) continue;
      visit(contents, {
        Node: (_position, visited) => {
          const node = visited as ParsedNode;
          this.#register(node, lineAt(node.range[0]));
          hasAnchors ||= !isAlias(node) && node.anchor !== undefined;
        },
        Pair: (_position, { key, value }) => {
          if (!isScalar(key) || !isScalar(value)) return;
          const warning = scalarWarning(text, key as Scalar.Parsed, value as Scalar.Parsed);
          if (warning !== undefined) this.found.warnAt(lineAt(key.range![0]), warning);
        },
      });
      yield contents;
    }
    if (hasAnchors) this.#retainedTokens += tokens;
  }

  /** Must be called in document order, because an alias refers to the latest anchor before it. */
  #register(node: ParsedNode, line: number): void {
    this.#lines.set(node, line);
    if (isAlias(node)) {
      const target = this.#anchors.get(node.source);
      if (target === undefined) throw badLine(line, unknownAliasText);
      this.#aliased.set(node, target);
      return;
    }
    const problem = tagProblem(node.tag);
    if (problem !== undefined) throw badLine(line, problem);
    if (node.anchor !== undefined) this.#anchors.set(node.anchor, node);
  }

  #resolved(node: ParsedNode | null): ParsedNode | null {
    return node === null ? null : (this.#aliased.get(node) ?? node);
  }

  /** The members of a map, including those that it inherits through the merge key `<<`. */
  #members(map: YAMLMap.Parsed, depth: number): Member[] {
    const own: Member[] = [];
    const inherited: Member[] = [];
    for (const pair of map.items) {
      const line = this.#lines.get(pair.key)!;
      const [key, value] = [this.#resolved(pair.key), this.#resolved(pair.value)];
      this.#checkVisit(depth, line);
      if (!isScalar(key)) throw badLine(line, "a key must be text. Quote values that start with { or [");
      if (key.type === "PLAIN" && /^\s/.test(key.source))
        throw badLine(line, "the line is indented with a no-break space. Use regular spaces");
      if (key.type !== "PLAIN" || key.value !== "<<") own.push({ name: bytesOf(key, line), value, line });
      else {
        for (const item of isSeq(value) ? value.items : [value]) {
          const source = this.#resolved(item);
          this.#checkVisit(depth, line);
          if (!isMap(source)) throw badLine(line, "the merge key << must refer to a map");
          for (const member of this.#members(source, depth + 1)) inherited.push(member);
        }
      }
    }
    if (inherited.length === 0) return own;
    const names = new Set(own.map(({ name }) => toBinaryString(name)));
    const isNew = ({ name }: Member): boolean => names.size < names.add(toBinaryString(name)).size;
    return [...inherited.filter(isNew), ...own];
  }

  #checkVisit(depth: number, line: number): void {
    this.found.charge(nodeBytes, line);
    if (depth > nestingMax) throw badLine(line, `aliases are nested more than ${nestingMax} levels deep`);
  }

  #add(key: Uint8Array, { value, line }: Member, depth: number): void {
    if (!isMap(value) && !isSeq(value))
      return this.found.add(key, isScalar(value) ? bytesOf(value, line) : emptyBytes, line);
    if (isSeq(value) && !this.indexLists) throw unexpectedList(line, key);
    const members = isMap(value)
      ? this.#members(value, depth)
      : value.items.map((item, at) => {
          this.#checkVisit(depth, line);
          return { name: Buffer.from(String(at)), value: this.#resolved(item), line: this.#lines.get(item)! };
        });
    this.found.charge(key.length, line);
    if (members.length === 0) this.found.warnAt(line, commonWarnings.empty);
    else if (isMap(value) && value.flow === true)
      this.found.warnAt(
        line,
        "the fields between { and } are imported as separate keys. To store them as one value, quote it",
      );
    for (const member of members) this.#add(joinedKey(key, member.name), member, depth + 1);
  }
}

function bytesOf({ value, source }: Scalar.Parsed, line: number): Uint8Array {
  if (!(value instanceof Uint8Array)) return utf8Of(source, line);
  if (/^[\w\s+/=-]*$/.test(source)) return value;
  throw badLine(line, "the text after !!binary is not valid base64");
}

/** Warns of values that YAML reads differently from what their author may have intended. */
function scalarWarning(text: string, key: Scalar.Parsed, value: Scalar.Parsed): string | undefined {
  const [start, end] = value.range;
  const written = text.slice(start, end);
  if (/^"[A-Za-z]:\\[^\\]/.test(written))
    return "a backslash in double quotes starts an escape sequence. For a Windows path, use single quotes";
  if (value.type !== "PLAIN") return undefined;
  const hasOpenQuote = written.split('"').length % 2 === 0;
  if ((hasOpenQuote ? /^[ \t]*#/ : /^[ \t]*#\S/).test(text.slice(end, end + 200)))
    return commonWarnings.comment;
  if (written === "" && value.anchor !== undefined)
    return "the value is empty because & starts a YAML anchor. If & is part of the value, quote the value";
  if (/^(?:~|null|Null|NULL)$/.test(written)) return commonWarnings.null;
  if (hasTypographicQuotes(written) || hasTypographicQuotes(key.source)) return commonWarnings.typographic;
  if (written !== "" && /^[^:]*:[^\n]*\n/.test(text.slice(key.range[1], end)))
    return "the value continues on the next line and is joined with spaces. Check for a missing colon or space, or use | to keep line breaks";
  return undefined;
}
