/** `ls`: lists one level of keys, or searches and sorts all keys under a prefix. It also works against etcd. */
import { prefixRangeEnd } from "../../base/bytes";
import { bytesOf as sizeOf, countOf, written } from "../../base/text/format";
import { kubernetesPart } from "../../bulk/store";
import { pagesOf } from "../../client/pages";
import { shortValue } from "../../values/short-value";
import { queryTextOf } from "../backup/common";
import { bytesOf } from "../framework/byte-text";
import { isTerminal } from "../framework/output";
import { withProgress } from "../framework/progress";
import { keysOfMoment, type Pair, pairOf } from "./comparison";
import { badArguments } from "./failure";
import { requestIfServed } from "./rest";
import { type Matcher, matcherOf } from "./search";
import type { Session } from "./session";

const valueCharactersMax = 40;
/** The page size of a search. Each further page would scan all keys again. */
const searchedRowsMax = 1_000;

interface KeyRow extends Omit<Pair, "value"> {
  readonly valueBytes: number;
  readonly preview: string;
}
type Row = KeyRow | { readonly prefix: Buffer; count: number };

interface Listing {
  readonly session: Session;
  readonly revision: bigint;
  readonly keysOnly: boolean;
  readonly limit: number;
  readonly showsValues: boolean;
}

const ranks: Readonly<Record<string, (row: KeyRow) => number>> = {
  size: ({ valueBytes }) => valueBytes,
  version: ({ version }) => Number(version),
  revision: ({ modRevision }) => Number(modRevision),
};

const startOf = (prefix: Uint8Array): Uint8Array => (prefix.length === 0 ? Buffer.of(0) : prefix);

function rowOf({ key, value, createRevision, modRevision, version, lease }: Pair): KeyRow {
  const short =
    kubernetesPart(key) === "secret" ? { note: "Secret, hidden" } : shortValue(value, valueCharactersMax);
  const preview = "text" in short ? short.text : `(${short.note})`;
  return {
    key: Buffer.from(key),
    createRevision,
    modRevision,
    version,
    lease,
    valueBytes: value.length,
    preview,
  };
}

/** A compacted moment cannot count or skip keys, so all keys under the listed prefix are read in one pass. */
async function* pages(session: Session, range: Parameters<typeof pagesOf>[1]) {
  const { moment, line } = session;
  if (moment === undefined) return yield* pagesOf(await session.client(), range, session.limited);
  for await (const kv of keysOfMoment(session, { name: line.arguments[0] ?? "", isPrefix: true }, moment))
    yield { kvs: [kv], more: false, count: 0n };
}

/**
 * Lists the keys and child prefixes directly under `prefix`. If a page ends inside a child prefix, the keys of that
 * prefix are counted with one request, and reading continues after it.
 */
async function levelOf(
  { session, revision, keysOnly, limit }: Listing,
  prefix: Buffer,
  delimiter: Buffer,
): Promise<Row[]> {
  const rows: Row[] = [];
  const rangeEnd = prefixRangeEnd(prefix);
  for (let start: Uint8Array | undefined = startOf(prefix); start !== undefined;) {
    const range = { key: start, rangeEnd, revision, keysOnly };
    start = undefined;
    for await (const { kvs, more } of pages(session, range)) {
      for (const kv of kvs) {
        const [key, last] = [Buffer.from(kv.key), rows.at(-1)];
        const end = key.indexOf(delimiter, prefix.length);
        const child = key.subarray(0, end + delimiter.length);
        if (end === -1) rows.push(rowOf(kv));
        else if (last !== undefined && "prefix" in last && last.prefix.equals(child)) last.count++;
        else rows.push({ prefix: child, count: 1 });
      }
      const last = rows.at(-1);
      if (rows.length > limit) return rows;
      if (!more || last === undefined || !("prefix" in last)) continue;
      const next = prefixRangeEnd(last.prefix);
      last.count = Number(
        (await session.call("range", { key: last.prefix, rangeEnd: next, revision, countOnly: true })).count,
      );
      // A single zero byte means that no key can follow.
      if (!Buffer.of(0).equals(next) && !Buffer.from(next).equals(rangeEnd)) start = next;
      break;
    }
  }
  return rows;
}

function allUnder(
  { session, revision, keysOnly, limit }: Listing,
  prefix: Buffer,
  matches: Matcher = () => true,
): Promise<KeyRow[]> {
  const range = { key: startOf(prefix), rangeEnd: prefixRangeEnd(prefix), revision, keysOnly };
  return withProgress(async (report) => {
    const rows: KeyRow[] = [];
    let [read, total] = [0, 0];
    for await (const { kvs, count } of pages(session, range)) {
      for (const kv of kvs) if (matches(kv)) rows.push(rowOf(kv));
      if (rows.length > limit) break;
      if (count > 0n) report((read += kvs.length), (total ||= Number(count)));
    }
    return rows;
  });
}

/** Has the member sort the keys. Undefined without `--sort`, or if the member cannot. */
async function sortedByMember(
  { session, revision, limit, showsValues }: Listing,
  prefix: Buffer,
): Promise<{ readonly rows: KeyRow[]; readonly more: boolean } | undefined> {
  const { line, moment } = session;
  const search = line.given("find");
  if (line.text("sort") === "" || limit > searchedRowsMax) return undefined;
  // The search can neither read a compacted moment nor take binary text.
  if (moment !== undefined || search?.isWellFormed() === false) return undefined;
  const query = queryTextOf({
    prefix64: prefix.toString("base64url"),
    revision: String(revision),
    limit,
    sort: line.text("sort") === "revision" ? "mod" : line.text("sort"),
    order: line.isOn("ascending") ? "asc" : "desc",
    search,
    values: line.isOn("values"),
    caseSensitive: line.isOn("case-sensitive"),
  });
  const page = await requestIfServed(session, { method: "GET", path: `/keys/search?${query}` });
  if (page?.keys === undefined) return undefined;
  // A search omits the keys that the user may not read, whereas this command must fail.
  await session.call("range", { key: startOf(prefix), rangeEnd: prefixRangeEnd(prefix), countOnly: true });
  const rows: KeyRow[] = [];
  for (const json of page.keys) {
    const pair = pairOf(json);
    const [read] = showsValues ? (await session.call("range", { key: pair.key, revision })).kvs : [];
    rows.push({ ...rowOf(read ?? pair), valueBytes: Number(json.valueBytes) });
  }
  return { rows, more: page.more };
}

async function rowsOf(listing: Listing, prefix: Buffer, matches: Matcher | undefined): Promise<Row[]> {
  const { line } = listing.session;
  const rank = ranks[line.text("sort")];
  if (rank !== undefined) {
    const sign = line.isOn("ascending") ? 1 : -1;
    return (await allUnder({ ...listing, limit: Infinity }, prefix, matches)).sort(
      (a, b) => sign * (rank(a) - rank(b)),
    );
  }
  if (matches !== undefined || line.isOn("recursive")) return allUnder(listing, prefix, matches);
  // As in the console, if a level contains only one prefix, its contents are listed instead.
  for (let level = prefix; ;) {
    const rows = await levelOf(listing, level, bytesOf(line.text("delimiter")));
    const [first] = rows;
    if (rows.length !== 1 || !("prefix" in first!)) return rows;
    level = first.prefix;
  }
}

export async function ls(session: Session): Promise<void> {
  const { line } = session;
  const [name = "", more] = line.arguments;
  if (more !== undefined) throw badArguments("ls accepts at most one prefix");
  if (line.text("delimiter") === "")
    throw badArguments("--delimiter must not be empty; pass --recursive for a flat list");
  if (line.isOn("ascending") && line.text("sort") === "") throw badArguments("--ascending requires --sort");
  session.requireFormat("simple", "table", "json");
  const isPlain = session.format() === "simple" && (line.given("write-out") !== undefined || !isTerminal(1));
  const prefix = bytesOf(name);
  const revision =
    line.number("rev") > 0n
      ? line.number("rev")
      : (await session.call("range", { key: startOf(prefix), countOnly: true })).header!.revision;
  const limit = Number(line.number("limit")) || Infinity;
  const keysOnly = isPlain && !line.isOn("values") && line.text("sort") !== "size";
  const showsValues = !isPlain && session.format() !== "json";
  const [listing, matches] = [{ session, revision, keysOnly, limit, showsValues }, matcherOf(line)];
  const sorted = await sortedByMember(listing, prefix);
  const found = sorted?.rows ?? (await rowsOf(listing, prefix, matches));
  const rows = found.slice(0, limit);
  const nameOf = (row: Row): string => session.bytes("prefix" in row ? row.prefix : row.key);
  if (isPlain) return session.show({ simple: () => rows.map(nameOf) });
  const cellsOf = (row: Row): string[] =>
    "prefix" in row
      ? [countOf(row.count), "", "", ""]
      : ["", written(sizeOf(row.valueBytes)), String(row.modRevision), row.preview];
  session.show({
    json: {
      revision,
      prefixes: rows.filter((row) => "prefix" in row),
      keys: rows.filter((row) => "key" in row).map((row) => ({ ...row, preview: undefined })),
      more: sorted?.more ?? found.length > limit,
    },
    table: {
      titles: ["name", "keys", "size", "revision", "value"],
      rows: rows.map((row) => [nameOf(row), ...cellsOf(row)]),
    },
  });
}
