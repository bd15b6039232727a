/**
 * Names the path that a client probably meant. The advice depends only on the request and on the table of operations,
 * so it reveals nothing about the store.
 */
import { percentDecode } from "../api/http/raw-target";
import { basePath } from "../api/paths";
import { nearestName } from "../config/nearest";
import type { Operation } from "./operation";

export interface RequestLine {
  readonly method: string;
  /** The path after {@link basePath}, still percent-encoded. */
  readonly path: string;
  /** Still percent-encoded. */
  readonly query: string;
}

interface Suggestion {
  readonly operation: Operation;
  /** The path after {@link basePath}. */
  readonly path: string;
  /** Encoded query parameters, each as `name=value`. */
  readonly parameters: readonly string[];
}

/** What the client port serves outside the table of operations, by the names that people try below {@link basePath}. */
const otherPaths: readonly (readonly [RegExp, string])[] = [
  [/^(?:openapi|swagger)(?:\.\w+)?$/, `${basePath}/openapi.json for the OpenAPI document`],
  [/^(?:docs)?$/, `/docs for the API reference, or ${basePath}/openapi.json for the OpenAPI document`],
  [/^(?:healthz?|readyz?|livez?)$/, "/readyz or /livez for a health check"],
  [/^metrics$/, "/metrics for Prometheus metrics"],
  [/^version$/, "/version for the version"],
  [/^v3$/, `/v3/ without ${basePath} for etcd's JSON gateway`],
];

/** Names that are too different from ours to count as typing mistakes. */
const synonyms: ReadonlyMap<string, string> = new Map([
  ["transaction", "txn"],
  ["transactions", "txn"],
  ["list", "keys"],
  ["range", "keys"],
  ["watches", "watch"],
  ["cluster", "members"],
  ["leader", "status"],
]);

/** The query parameters with which Consul, etcd v2 and etcdctl treat a key as a prefix, or watch it. */
const prefixFlag = /^(?:prefix|recurse|recursive)(?:=(?:true|1)?)?$/;
const watchFlag = /^(?:watch|wait)(?:=(?:true|1)?)?$/;

/** Percent-encodes a key, so that it means the same in a path and in a query. */
export function escapeKey(key: Uint8Array): string {
  return Array.from(key, (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w./~-]/.test(character) ? character : `%${byte.toString(16).padStart(2, "0").toUpperCase()}`;
  }).join("");
}

/** Returns the prefix that a key such as `app/` or `app/*` stands for, percent-encoded. */
export function prefixOf(key: Uint8Array): string | undefined {
  const last = String.fromCharCode(key.at(-1) ?? 0);
  if (last === "*") return escapeKey(key.subarray(0, -1));
  return last === "/" ? escapeKey(key) : undefined;
}

const isParameter = (segment: string): boolean => segment.startsWith("{");
const segmentsOf = (path: string): string[] => path.split("/").slice(1);
const parametersOf = (query: string): string[] => query.split("&").filter((part) => part !== "");

function sentence(suggestions: readonly Suggestion[]): string | undefined {
  const choices = suggestions.map(({ operation: { method, summary }, path, parameters }) => {
    const query = parameters.length === 0 ? "" : `?${parameters.join("&")}`;
    return `${method} ${basePath}${path}${query} to ${summary[0]!.toLowerCase()}${summary.slice(1)}`;
  });
  return choices.length === 0 ? undefined : `Use ${choices.join(", or ")}.`;
}

/** Suggests the operation at `template`, if there is one among `candidates`. */
function suggest(
  candidates: readonly Operation[],
  template: string,
  parameters: readonly string[],
  path = template,
): Suggestion[] {
  return candidates
    .filter((operation) => operation.path === template)
    .map((operation) => ({ operation, path, parameters }));
}

/** For `/kv?prefix=a` and `/history?key=a`: the operation takes its key in the path, but the path has none. */
function withoutKey(candidates: readonly Operation[], name: string, parameters: string[]): Suggestion[] {
  const operation = candidates.find(({ tail, path }) => tail !== undefined && path.startsWith(`/${name}/{`));
  if (operation === undefined) return [];
  const given = parameters.find((part) => part.startsWith(`${operation.tail!.name}=`));
  const bytes = given === undefined ? undefined : percentDecode(given.replace(/^\w+=/, ""), true);
  const key = bytes === undefined ? "" : escapeKey(bytes);
  const others = parameters.filter((part) => part !== given);
  // Clients resolve dot segments, so such a path would name another key.
  if (key !== "" && !/(?:^|\/)\.\.?(?:\/|$)/.test(key))
    return [{ operation, path: `/${name}/${key}`, parameters: others }];
  const single = { operation, path: operation.path, parameters: [] };
  if (given !== undefined) return [single];
  const all = suggest(candidates, name.startsWith("kv") ? "/keys" : `/${name}`, parameters);
  return all.length > 0 && parameters.length > 0 ? all : [...all, single];
}

/** For `/watch/a` and `/keys/a/`: the operation takes its key or prefix in the query, but it is in the path. */
function withKey(
  candidates: readonly Operation[],
  name: string,
  rawKey: string,
  parameters: string[],
): Suggestion[] {
  const bytes = percentDecode(rawKey, false);
  if (bytes === undefined || bytes.length === 0) return [];
  const key = escapeKey(bytes);
  const others = parameters.filter((part) => !prefixFlag.test(part) && !watchFlag.test(part));
  const prefix = prefixOf(bytes) ?? (parameters.some((part) => prefixFlag.test(part)) ? key : undefined);
  const template = name === "keys" && parameters.some((part) => watchFlag.test(part)) ? "/watch" : `/${name}`;
  // A single key must not become a prefix here: `DELETE /keys/a` would delete more than the client meant.
  if (template === "/keys" && prefix === undefined)
    return suggest(candidates, "/kv/{key}", others, `/kv/${key}`);
  const query = candidates.find(({ path }) => path === template)?.query ?? {};
  if (prefix === undefined && "key" in query) return suggest(candidates, template, [`key=${key}`, ...others]);
  return "prefix" in query ? suggest(candidates, template, [`prefix=${prefix ?? key}`, ...others]) : [];
}

/** Corrects extra slashes, and typing mistakes in the fixed segments after the first. */
function respelled(candidates: readonly Operation[], segments: string[], parameters: string[]): Suggestion[] {
  const [name = "", ...rest] = segments;
  let matches = candidates.filter(({ path }) => segmentsOf(path)[0] === name);
  const tailed = matches.find(({ tail }) => tail !== undefined);
  // The slashes of a key are significant.
  if (tailed !== undefined && rest.join("/") !== "")
    return [{ operation: tailed, path: `/${segments.join("/")}`, parameters }];
  const given = [name, ...rest.filter((segment) => segment !== "")];
  matches = matches.filter(({ path }) => segmentsOf(path).length === given.length);
  const corrected = given.map((segment, at) => {
    const wanted = ({ path }: Operation): string => segmentsOf(path)[at]!;
    const fixed = matches.map(wanted).filter((one) => !isParameter(one));
    const meant = nearestName(segment, fixed);
    matches = matches.filter((one) =>
      meant === undefined ? isParameter(wanted(one)) : wanted(one) === meant,
    );
    return meant ?? segment;
  });
  return matches.map((operation) => ({ operation, path: `/${corrected.join("/")}`, parameters }));
}

/** Returns the advice for a path that no route matches, or undefined if it resembles none. */
export function unknownPathAdvice(
  operations: readonly Operation[],
  { method, path, query }: RequestLine,
): string | undefined {
  // A client whose base URL ends in the base path may add it again.
  const relative = path.startsWith(`${basePath}/`) ? path.slice(basePath.length) : path;
  const [first = "", ...rest] = relative.replace(/^\/+/, "").split("/");
  const written = first.toLowerCase();
  const other = otherPaths.find(([pattern]) => pattern.test(written));
  if (other !== undefined) return `Use ${other[1]}.`;

  const candidates = operations.filter((operation) => operation.method === method);
  const parameters = parametersOf(query);
  // The first segment may be missing, as in `/compact` for `/maintenance/compact`.
  const nested = candidates.filter((one) => segmentsOf(one.path).indexOf(written) > 0);
  const names = new Set(operations.map((operation) => segmentsOf(operation.path)[0]!));
  if (!names.has(written) && nested.length > 0)
    return sentence(nested.map((operation) => ({ operation, path: operation.path, parameters })));
  // Any two letters are within a typing mistake of "kv", so the first letter must be right.
  const similar = [...names].filter((one) => one[0] === written[0]);
  const name = synonyms.get(written) ?? nearestName(written, similar);
  if (name === undefined) return undefined;

  const rawKey = rest.join("/");
  const corrected = respelled(candidates, [name, ...rest], parameters);
  const suggestions =
    rawKey === "" && corrected.length === 0
      ? withoutKey(candidates, name, parameters)
      : [...corrected, ...withKey(candidates, name, rawKey, parameters)];
  const related = operations
    .filter((operation) => segmentsOf(operation.path)[0] === name)
    .map((operation) => `${operation.method} ${basePath}${operation.path}`);
  return sentence(suggestions) ?? `Use one of these operations: ${related.join(", ")}.`;
}

/**
 * Returns the advice for a rejected request to an operation that takes its key in the path, if another path would
 * serve it: `/kv/?prefix=a`, `/kv/a/?limit=5`, `/kv/a?recurse` or `/kv/a?watch`.
 */
export function keyPathAdvice(
  operations: readonly Operation[],
  { method, path, query }: RequestLine,
): string | undefined {
  const [name = "", ...rest] = segmentsOf(path);
  const candidates = operations.filter((operation) => operation.method === method);
  const parameters = parametersOf(query);
  const rawKey = rest.join("/");
  if (rawKey === "") return sentence(withoutKey(candidates, name, parameters));
  if (name !== "kv") return undefined;
  const accepts = (template: string, part: string): boolean =>
    candidates.some((one) => one.path === template && Object.hasOwn(one.query, part.split("=")[0]!));
  const isMisplaced = (part: string): boolean =>
    prefixFlag.test(part) ||
    watchFlag.test(part) ||
    (rawKey.endsWith("/") && accepts("/keys", part) && !accepts("/kv/{key}", part));
  return parameters.some(isMisplaced) ? sentence(withKey(candidates, "keys", rawKey, parameters)) : undefined;
}
