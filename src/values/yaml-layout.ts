/** Formats and checks YAML, within limits on the memory that the parser may use. */
import {
  Composer,
  type CST,
  type Document,
  isAlias,
  isCollection,
  isMap,
  isScalar,
  Lexer,
  Parser,
  visit,
} from "yaml";
import type { JsonFault } from "../base/text/json-fault";
import { nestingMax } from "./nesting";

/** The parser needs up to a kilobyte of memory for each token. */
const tokensMax = 100_000;

/** Returns the documents, or the limit that the text exceeds. */
function parse(text: string): Document.Parsed[] | { readonly reason: string } {
  const parser = new Parser();
  const parsed: CST.Token[] = [];
  let tokens = 0;
  for (const token of new Lexer().lex(text)) {
    if (++tokens > tokensMax) return { reason: "The value has more than 100,000 YAML tokens." };
    if (parser.stack.length > nestingMax)
      return { reason: `The value is nested more than ${nestingMax} levels deep.` };
    parsed.push(...parser.next(token));
  }
  parsed.push(...parser.end());
  // The library's check for duplicate keys takes quadratic time. Duplicates are shown as they are stored.
  return [...new Composer({ logLevel: "silent", uniqueKeys: false }).compose(parsed, false, text.length)];
}

/** Returns the formatted text, or the reason why there is none. Throws the errors of the `yaml` library. */
export function yamlLayout(text: string): { readonly text: string } | { readonly reason: string } {
  const documents = parse(text);
  if ("reason" in documents) return documents;
  const error = documents.find(({ errors }) => errors.length > 0)?.errors[0];
  if (error !== undefined)
    throw new Error(`${error.message} at line ${text.slice(0, error.pos[0]).split("\n").length}`);
  // Aliases are not expanded. Otherwise a small text could become very large.
  return { text: documents.map((document) => document.toString({ lineWidth: 0 })).join("---\n") };
}

type Fault = { readonly offset: number; readonly cause: string };

/** Also finds duplicate keys and unknown aliases, which the parser leaves to later steps. */
function faultOf(document: Document.Parsed): Fault | undefined {
  const [error] = document.errors;
  if (error !== undefined) return { offset: error.pos[0], cause: error.message };
  const anchors = new Set<string>();
  let fault: Fault | undefined;
  visit(document, {
    Node(_key, node) {
      if (!isAlias(node)) anchors.add(node.anchor ?? "");
      else if (!anchors.has(node.source)) fault ??= { offset: node.range![0], cause: "undefined alias" };
      const names = new Set<unknown>();
      for (const { key } of isMap(node) ? node.items : []) {
        if (!isScalar(key) || key.value === "<<") continue;
        if (names.has(key.value)) fault ??= { offset: key.range![0], cause: "duplicate key" };
        names.add(key.value);
      }
    },
  });
  return fault;
}

/** The first reason why a text is not a valid YAML mapping or list. Undefined if it is one. */
export function yamlFault(text: string): JsonFault | "exceeds-limits" | undefined {
  const documents = parse(text);
  if ("reason" in documents) return "exceeds-limits";
  const fault =
    documents.map(faultOf).find((one) => one !== undefined) ??
    (documents.some(({ contents }) => isCollection(contents))
      ? undefined
      : { offset: 0, cause: "expected a mapping or a list" });
  if (fault === undefined) return undefined;
  const lines = text.slice(0, fault.offset).split("\n");
  return { line: lines.length, column: lines.at(-1)!.length + 1, cause: fault.cause.slice(0, 200) };
}
