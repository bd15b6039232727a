/** Parses a YAML or JSON file that a person wrote. All values stay text, and errors name the line. */
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Pair,
  parseAllDocuments,
  Scalar,
  visit,
  type YAMLMap,
} from "yaml";
import { wrongFileOf } from "../base/files/paste-mistakes";
import { BadText, readSavedText } from "../base/files/saved-text";
import { isEnvironmentFile } from "../base/files/secret-file";
import { hidden } from "../base/files/secret-path";
import { unknownAliasText, tagProblem, yamlErrorText } from "../base/text/yaml-errors";
import { BadUsage } from "./bad-usage";
import { joinedLinesProblem } from "./yaml-surprises";

export const templateProblem =
  "the line contains an unrendered template or variable; specify the value itself";

export class YamlFile {
  /** Undefined if the file is empty. */
  readonly document: Document | undefined;
  /** Messages about unquoted values that start with * or !. YAML drops the first word of such a value. */
  readonly lostValues: string[] = [];
  /** Warnings about unquoted values that span several lines. */
  readonly joinedValues: string[] = [];
  readonly #text: string;
  readonly #lines = new LineCounter();

  /** Throws {@link BadUsage}. `path` is only used in messages. */
  constructor(
    bytes: Uint8Array,
    readonly path: string,
  ) {
    let text: string;
    try {
      text = readSavedText(bytes);
    } catch (error) {
      if (error instanceof BadText) throw new BadUsage(`${path}: ${error.message}`, { cause: error });
      throw error;
    }
    if (isEnvironmentFile(text)) {
      throw new BadUsage(
        `${path} is an environment file (NAME=value), not YAML; load it with EnvironmentFile= or docker run --env-file`,
      );
    }
    this.#refuseForeignLines(text);
    this.#text = withPlainBlanks(text);
    this.document = this.#parse(this.#text);
    // Detect the wrong kind of file: configuration and setup files are never scalars, and never have these fields.
    const top = this.document?.contents;
    const isForeign = isScalar(top) || (isMap(top) && (top.has("kind") || top.has("sops")));
    const wrong = isForeign ? wrongFileOf(text) : undefined;
    if (wrong !== undefined) throw new BadUsage(`${path} ${wrong}`);
  }

  refuse(line: number, problem: string): never {
    throw new BadUsage(`${this.path}:${line}: ${problem}`);
  }

  /** Rejects lines such as Markdown fences and `//` comments. YAML would read them as keys or fail confusingly. */
  #refuseForeignLines(text: string): void {
    const isJson = /^\s*\{/.test(text);
    text.split("\n").forEach((line, at) => {
      if (/^\s*```/.test(line)) this.refuse(at + 1, "unexpected Markdown code fence; remove it");
      if (/^\s*\/[/*]/.test(line)) this.refuse(at + 1, "comments must start with #");
      // In YAML, it is unclear whether a leading no-break space is meant as indentation, so refuse it. In JSON,
      // indentation does not matter.
      if (!isJson && /^ *\u00a0[ \u00a0]*[^\s#]/.test(line)) {
        this.refuse(at + 1, "the line is indented with a no-break space (U+00A0); use regular spaces");
      }
    });
  }

  /** Whether a value is empty because it starts with #, as in `token: #123`. */
  isCommentedOut(node: unknown): boolean {
    return isScalar(node) && node.value === "" && /^[ \t]*#\S/.test(this.#text.slice(node.range![1]));
  }

  lineOf(node: unknown): number {
    const range = (node as { range?: readonly number[] | null } | null)?.range;
    return this.#lines.linePos(range?.[0] ?? 0).line;
  }

  /**
   * Parses the file, with all values as text. Undefined when it is empty. Only one YAML document is allowed.
   */
  #parse(text: string): Document | undefined {
    const documents = parseAllDocuments(text, {
      schema: "failsafe",
      uniqueKeys: false,
      prettyErrors: false,
      lineCounter: this.#lines,
    });
    const [first, second] = [...documents].filter((one) => !isNothing(one.contents) || one.errors.length > 0);
    const error = first?.errors[0];
    if (error !== undefined) {
      const { line } = this.#lines.linePos(error.pos[0]);
      const hasTemplate = /\{\{.*\}\}|\{%|\$\{/.test(text.split("\n")[line - 1] ?? "");
      this.refuse(line, hasTemplate ? templateProblem : yamlErrorText(error));
    }
    if (second !== undefined) {
      this.refuse(
        this.lineOf(second.contents),
        "unexpected second YAML document; the file must contain only one",
      );
    }
    if (first !== undefined) this.#findSurprises(first);
    return first;
  }

  #findSurprises(document: Document): void {
    const anchors = new Set<string | undefined>();
    visit(document, {
      Node: (_position, node) => {
        const problem = isAlias(node) && !anchors.has(node.source) ? unknownAliasText : tagProblem(node.tag);
        if (problem !== undefined) this.lostValues.push(`${this.path}:${this.lineOf(node)}: ${problem}`);
        const joined = isScalar(node) ? joinedLinesProblem(node, this.#text) : undefined;
        if (joined !== undefined) this.joinedValues.push(`${this.path}:${this.lineOf(node)}: ${joined}`);
        anchors.add(node.anchor);
      },
    });
  }
}

/**
 * Cleans up characters that come from editors and web pages. Invisible characters are deleted, and Unicode line breaks
 * become "\n". No-break spaces become plain spaces around keys and at the end of a line, but not inside values.
 */
function withPlainBlanks(text: string): string {
  return text
    .replaceAll(/[\u200b\u2060\ufeff]/g, "")
    .replaceAll(/[\u0085\u2028\u2029]/g, "\n")
    .replaceAll(/^[ \u00a0]*(?:- *)?[\w.-]*[ \u00a0]*(?::[ \u00a0]+)?|[ \u00a0]+$/gm, (blanks) =>
      blanks.replaceAll("\u00a0", " "),
    );
}

export const resolved = (node: unknown, document: Document): unknown =>
  isAlias(node) ? node.resolve(document) : node;

/**
 * Yields the key-value pairs of a YAML map. Pairs inherited through the merge key `<<` come first, so that the map's
 * own pairs can override them.
 */
export function* pairsOf(map: YAMLMap, document: Document, seen = new Set<YAMLMap>()): Iterable<Pair> {
  // Prevents endless recursion when a block merges itself through an alias.
  if (seen.has(map)) return;
  seen.add(map);
  const isMerge = ({ key }: Pair): boolean =>
    isScalar(key) && key.value === "<<" && key.type === Scalar.PLAIN;
  for (const pair of map.items.filter(isMerge)) {
    const source = resolved(pair.value, document);
    const sources = isSeq(source) ? source.items.map((one) => resolved(one, document)) : [source];
    for (const one of sources) if (isMap(one)) yield* pairsOf(one, document, seen);
  }
  yield* map.items.filter((pair) => !isMerge(pair));
}

/** YAML reads `{{ name }}` as a mapping whose key is a mapping. */
export function isTemplate(node: unknown): boolean {
  return isMap(node) && isMap(node.items[0]?.key);
}

/** Redacts an unknown key. If ": " is missing, YAML parses the value, which may be a secret, as part of the key. */
export function shownKey(key: string): string {
  const word = key.split(/[:=\s]/)[0]!;
  return /^[\p{L}_.-]*(?:\d[\p{L}_.-]+)?$/u.test(word) ? word : hidden;
}

/** Whether YAML reads this value as null. */
export function isNothing(node: unknown): boolean {
  if (node === null || node === undefined) return true;
  return isScalar(node) && node.type === Scalar.PLAIN && /^(?:~|null|Null|NULL|)$/.test(String(node.value));
}
