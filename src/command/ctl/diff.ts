/** `ctl diff`: compares the keys below a prefix at two revisions, reading both revisions page by page in key order. */
import { structuredPatch } from "diff";
import { utf8Text } from "../../base/bytes";
import { pagesOf } from "../../client/pages";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { paint, print, printLines } from "../framework/output";
import { badArguments } from "./failure";
import { goJson } from "./go-json";
import { prefixRange } from "./keys";
import type { Session } from "./session";

/** Values that differ in more lines than this are printed whole, because the diff algorithm takes quadratic time. */
const editsMax = 2000;

interface Change {
  readonly type: "added" | "changed" | "deleted";
  readonly key: Uint8Array;
  readonly before?: KeyValue;
  readonly after?: KeyValue;
}

async function* keysAt(
  session: Session,
  prefix: string,
  revision: bigint,
): AsyncGenerator<KeyValue, undefined> {
  for await (const { kvs } of pagesOf(
    await session.client(),
    { ...prefixRange(prefix), revision },
    session.limited,
  ))
    yield* kvs;
}

async function* changesBetween(
  older: AsyncGenerator<KeyValue, undefined>,
  newer: typeof older,
): AsyncGenerator<Change> {
  let before = (await older.next()).value;
  let after = (await newer.next()).value;
  while (before !== undefined || after !== undefined) {
    const order = before === undefined ? 1 : after === undefined ? -1 : Buffer.compare(before.key, after.key);
    if (order < 0) yield { type: "deleted", key: before!.key, before: before! };
    else if (order > 0) yield { type: "added", key: after!.key, after: after! };
    else if (Buffer.compare(before!.value, after!.value) !== 0)
      yield { type: "changed", key: after!.key, before: before!, after: after! };
    if (order <= 0) before = (await older.next()).value;
    if (order >= 0) after = (await newer.next()).value;
  }
}

function valueLines(session: Session, { before, after }: Change): string[] {
  const isBinary = (kv?: KeyValue) =>
    kv !== undefined && (kv.value.includes(0) || utf8Text(kv.value) === undefined);
  if (!session.isHex && (isBinary(before) || isBinary(after)))
    return [
      ` binary, ${before?.value.length ?? 0} bytes before, ${after?.value.length ?? 0} after; --hex shows them`,
    ];
  const [older = "", newer = ""] = [before, after].map((kv) => kv && `${session.bytes(kv.value)}\n`);
  const hunks = structuredPatch("", "", older, newer, "", "", { context: 3, maxEditLength: editsMax })?.hunks;
  const marked = (mark: string, text: string) =>
    text
      .split("\n")
      .slice(0, -1)
      .map((line) => mark + line);
  if (hunks === undefined) return [...marked("-", older), ...marked("+", newer)];
  return hunks.flatMap(({ newStart, lines }) => (newStart > 1 ? [`@@ line ${newStart}`, ...lines] : lines));
}

function coloured(line: string): string {
  return paint(line.startsWith("+") ? "green" : line.startsWith("-") ? "red" : "dim", line);
}

export async function diff(session: Session): Promise<void> {
  const [prefix] = session.exactly(1, 'diff needs one prefix; "" means all keys');
  const [, first, last] = /^([1-9]\d{0,17})(?:\.\.([1-9]\d{0,17})?)?$/.exec(session.line.text("rev")) ?? [];
  if (first === undefined)
    throw badArguments("diff needs --rev A..B with two revisions, or --rev A to compare with now");
  session.requireFormat("simple", "json");
  const from = BigInt(first);
  const to =
    last === undefined
      ? (await session.call("range", { key: prefixRange(prefix).key, countOnly: true })).header!.revision
      : BigInt(last);
  const keysOnly = session.line.isOn("keys-only");
  const isJson = session.format() === "json";
  // Delay printing the start of the JSON until keys have been read. If a revision is unreadable, nothing is printed.
  let opening = `{"from":${from},"to":${to},"changes":[`;
  for await (const change of changesBetween(keysAt(session, prefix, from), keysAt(session, prefix, to))) {
    const { type, key } = change;
    if (isJson) print((opening || ",") + goJson(keysOnly ? { type, key } : change));
    else
      printLines([
        paint("bold", `${type} ${session.bytes(key)}`),
        ...(keysOnly ? [] : valueLines(session, change).map(coloured)),
      ]);
    opening = "";
  }
  if (isJson) print(`${opening}]}\n`);
}
