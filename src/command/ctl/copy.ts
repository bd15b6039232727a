/** The ctl commands `copy` and `rename`. Unless the prefixes overlap, they hold only one page of keys in memory. */
import { toBinaryString } from "../../base/bytes";
import { plural } from "../../base/text/format";
import { wasRefused } from "../../client/grpc-client";
import { pagesOf } from "../../client/pages";
import { withinRate } from "../../client/within-rate";
import { inBatches, singleWrites, type Write } from "../../service/kv/batches";
import { WriteBack } from "../../service/write-back/write-back";
import { isSame } from "../../service/write-back/revert";
import { skippedLocksText } from "../../service/restore/wording";
import { copyProblemOf } from "../../values/kubernetes/write-rules";
import { isLockKey } from "../../base/domain/lock-key";
import { base64Of, bytesOf } from "../framework/byte-text";
import { quote } from "../framework/go-text";
import { complain } from "../framework/output";
import { safe } from "../inspect/screen";
import { RemoteStore } from "../remote-store";
import { type Pair, rangeOf } from "./comparison";
import { badArguments, errorText } from "./failure";
import { notBoth } from "./keys";
import { requestIfServed } from "./rest";
import { matcherOf } from "./search";
import type { Session } from "./session";
import { applyAll, checkProtection, requireComplete, showDryRun, writesAmong } from "./steps";

type Verb = "copy" | "rename";

/** The write for each source key that is not skipped. */
async function writesOf(
  session: Session,
  verb: Verb,
  sources: readonly Pair[],
  from: string,
  to: string,
): Promise<Write[]> {
  const { line } = session;
  const keys = sources.map(({ key }) => Buffer.concat([bytesOf(to), key.subarray(bytesOf(from).length)]));
  const skips = line.isOn("skip-existing");
  const existing =
    skips || line.isOn("dry-run")
      ? await new RemoteStore(session).read(keys.map(toBinaryString), skips)
      : undefined;
  return sources.flatMap(({ key, value, lease, modRevision }, at) => {
    const problem = copyProblemOf(toBinaryString(key), toBinaryString(keys[at]!), value);
    if (problem !== undefined) throw new Error(problem);
    const target = existing?.[at];
    if (skips && target !== undefined && (verb === "copy" || !isSame(target, sources[at]))) return [];
    const base = existing === undefined && line.isOn("overwrite") ? undefined : (target?.modRevision ?? 0n);
    const put = { key: keys[at]!, value, base };
    return verb === "copy" ? put : { ...put, lease, source: { key, base: modRevision } };
  });
}

/** Throws if a quota would stop the writes halfway. They proceed if the server, such as etcd, gives no forecast. */
async function checkQuotas(session: Session, verb: Verb, from: string, to: string): Promise<void> {
  const { line } = session;
  const body = {
    [line.isOn("prefix") ? "prefix64" : "key64"]: base64Of(from),
    to64: base64Of(to),
    search: line.given("find"),
    values: line.isOn("values"),
    caseSensitive: line.isOn("case-sensitive"),
    overwrite: line.isOn("overwrite"),
    dryRun: true,
  };
  const forecast = await requestIfServed(session, { method: "POST", path: `/keys/${verb}`, body });
  if (forecast !== undefined && "rejection" in forecast) throw new Error(forecast.rejection);
}

interface Counts {
  readonly done: number;
  /** Includes `locks`. */
  readonly skipped: number;
  readonly locks: number;
}

/** The JSON fields and the text lines that report skipped keys of locks. */
function skippedLocks({ locks, skipped }: Counts): { figures: object; notes: string[] } {
  return locks === 0
    ? { figures: {}, notes: [] }
    : { figures: { skipped, locks }, notes: [`Skipped ${skippedLocksText(locks)}`] };
}

function showResult(session: Session, verb: Verb, counts: Counts, revision: bigint): void {
  const { done, skipped, locks } = counts;
  const { figures, notes } = skippedLocks(counts);
  const [field, title] = verb === "copy" ? ["copied", "Copied"] : ["renamed", "Renamed"];
  session.show({
    json: { [field]: done, revision, ...(session.line.isOn("skip-existing") && { skipped }), ...figures },
    simple: () => [
      `${title} ${plural(done, "key")}${done === 0 ? "" : ` at revision ${revision}`}`,
      ...(skipped === locks ? [] : [`Skipped ${plural(skipped - locks, "existing key")}`]),
      ...notes,
    ],
  });
}

/** Also adds each write to `list`, without its value. Source keys are copied, so that they do not keep their page in memory. */
async function* listedIn(list: Write[], writes: AsyncIterable<Write>): AsyncGenerator<Write> {
  for await (const write of writes) {
    const source = write.source && { ...write.source, key: Buffer.from(write.source.key) };
    list.push({ ...write, value: bytesOf(""), ...(source && { source }) });
    yield write;
  }
}

/** Checks the command line, and returns the source and the destination. */
function argumentsOf(session: Session, verb: Verb): { from: string; to: string; overlaps: boolean } {
  const { line } = session;
  const [from, to] = session.exactly(2, `${verb} requires a source and a destination`);
  session.requireFormat("simple", "json");
  const [isPrefix, matches] = [line.isOn("prefix"), matcherOf(line)];
  if (from === to) throw badArguments("the source and the destination are the same");
  if (matches !== undefined && !isPrefix) throw badArguments("--find requires --prefix");
  if (line.isOn("overwrite") && line.isOn("skip-existing")) throw notBoth("overwrite", "skip-existing");
  const overlaps = isPrefix && (from.startsWith(to) || to.startsWith(from));
  if (verb === "rename" && overlaps)
    throw badArguments("the source and destination prefixes overlap; rename to a temporary prefix first");
  return { from, to, overlaps };
}

async function transfer(session: Session, verb: Verb): Promise<void> {
  const { line } = session;
  const { from, to, overlaps } = argumentsOf(session, verb);
  const [isPrefix, matches] = [line.isOn("prefix"), matcherOf(line)];
  const {
    kvs: [taken],
    header,
  } = await session.call("range", { ...rangeOf({ name: to, isPrefix }), keysOnly: true, limit: 1n });
  if (taken !== undefined && !line.isOn("overwrite") && !line.isOn("skip-existing"))
    throw new Error(`${quote(taken.key)} already exists; pass --overwrite or --skip-existing`);
  const participle = verb === "copy" ? "copied" : "renamed";
  const range = { ...rangeOf({ name: from, isPrefix }), revision: header!.revision };
  let [selected, locks] = [0, 0];
  async function* writes(): AsyncGenerator<Write> {
    selected = locks = 0;
    for await (const { kvs } of pagesOf(await session.client(), range, session.limited)) {
      const [sources, page] = [matches === undefined ? kvs : kvs.filter(matches), [] as Write[]];
      const ordinary = sources.filter(({ key, lease }) => !isLockKey(toBinaryString(key), lease));
      locks += sources.length - ordinary.length;
      await inBatches(
        ordinary,
        async (batch) => void page.push(...(await writesOf(session, verb, batch, from, to))),
      );
      selected += sources.length;
      yield* page;
    }
  }
  const total = Number((await withinRate(() => session.call("range", { ...range, countOnly: true }))).count);
  if (verb === "rename" && isPrefix && total > 0)
    await checkProtection(session, rangeOf({ name: from, isPrefix }), writes());
  if (total > 1 || line.isOn("dry-run")) await checkQuotas(session, verb, from, to);
  const store = new RemoteStore(session);
  const planned: Write[] = [];
  const advice = overlaps
    ? "; the prefixes overlap, so repeating the command would give a different result"
    : `; run the command again with --${line.isOn("overwrite") ? "overwrite" : "skip-existing"} to continue`;
  // A compaction would destroy the values of source keys that were overwritten before they were read.
  const tally = line.isOn("dry-run")
    ? await new WriteBack(store).forecast(listedIn(planned, writes()))
    : await applyAll(store, overlaps ? await Array.fromAsync(writes()) : writes(), {
        total,
        verb: participle,
        advice,
      });
  const done = tally.written + tally.groups.same.count;
  if (selected === 0)
    throw new Error(
      isPrefix
        ? `no ${matches ? "matching " : ""}keys found under ${quote(from)}`
        : `key ${quote(from)} not found`,
    );
  const counts = { done, skipped: selected - done - tally.skipped, locks };
  if (!line.isOn("dry-run")) {
    showResult(session, verb, counts, tally.revision ?? 0n);
    return requireComplete(tally, tally.skipped, participle);
  }
  for (const note of tally.notes) complain(safe(note));
  const { figures, notes } = skippedLocks(counts);
  return showDryRun(
    session,
    singleWrites(writesAmong(planned, tally)),
    { skipped: counts.skipped, ...figures },
    notes,
  );
}

/** After the first write, {@link applyAll} explains the error instead. */
function explain(cause: unknown): never {
  if (!wasRefused(cause, "compacted")) throw cause;
  throw new Error(`${errorText(cause)}; nothing was changed, so run the command again`, { cause });
}

export const copy = (session: Session): Promise<void> => transfer(session, "copy").catch(explain);
export const rename = (session: Session): Promise<void> => transfer(session, "rename").catch(explain);
