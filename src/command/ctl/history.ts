/** The `history` command. It lists the versions of a key that have not been compacted yet. */
import { withSubject } from "../../base/text/format";
import { formatTime } from "../../base/text/time";
import { cancelReasonOf, eventType, Watcher } from "../../client/watcher";
import { isKubernetes } from "../../values/kubernetes/object";
import { bytesOf } from "../framework/byte-text";
import { quote } from "../framework/go-text";
import { complain, isTerminal, paint, printLines } from "../framework/output";
import { safe } from "../inspect/screen";
import { bytesIn } from "../json-bytes";
import { yamlOf } from "./kubernetes";
import { requestIfServed } from "./rest";
import type { Session } from "./session";
import { decodesObjects, differenceLines } from "./value-diff";
import type { WriterJson } from "../../rest/operations/history";

const pageVersions = 1000;
const progressMs = 50;

interface Version {
  readonly revision: bigint;
  readonly type: string;
  readonly time?: string | undefined;
  readonly writer?: WriterJson | undefined;
  readonly value: Uint8Array | undefined;
}

interface Bounds {
  readonly limit: number;
  /** The newest revision to list. */
  readonly until: bigint | undefined;
}

/**
 * Reads the history from Keelson's REST API, which also tells who wrote each version and when. Resolves with undefined
 * if the server has no such API.
 */
async function askRest(
  session: Session,
  key: Buffer,
  { limit, until }: Bounds,
): Promise<Version[] | undefined> {
  const versions: Version[] = [];
  let before = until === undefined ? undefined : String(until + 1n);
  do {
    const path =
      `/history64/${key.toString("base64url")}?limit=${Math.min(limit - versions.length, pageVersions)}${before === undefined ? "" : `&before=${before}`}` as const;
    const page = await requestIfServed(session, { method: "GET", path, requiredField: "versions" });
    if (page === undefined) return undefined;
    for (const { modRevision, type, time, writer, ...json } of page.versions) {
      versions.push({
        revision: BigInt(modRevision),
        type,
        time,
        writer,
        value: type === "put" ? bytesIn(json, "value") : undefined,
      });
    }
    ({ before } = page);
  } while (before !== undefined && versions.length < limit);
  return versions;
}

/**
 * Reads the history through a watch, which also works against etcd. A progress notification shows that the watch has
 * caught up, so reading stops there.
 */
async function replay(session: Session, key: Buffer, bounds: Bounds, startRevision = 1n): Promise<Version[]> {
  const { limit, until = Infinity } = bounds;
  const [kept] =
    (await session.call("range", { key, revision: startRevision }).catch(() => undefined))?.kvs ?? [];
  const versions: Version[] =
    kept !== undefined && kept.modRevision < startRevision && kept.modRevision <= until
      ? [{ revision: kept.modRevision, type: "put", value: kept.value }]
      : [];
  const watcher = new Watcher(await session.client(), { key, startRevision }, session.limited);
  const timer = setInterval(() => watcher.requestProgress(), progressMs);
  try {
    for await (const response of watcher) {
      if (response.compactRevision > 0n) return await replay(session, key, bounds, response.compactRevision);
      if (response.canceled) throw new Error(cancelReasonOf(response));
      if (!response.created && response.events.length === 0) break;
      for (const { type, kv } of response.events) {
        if (kv!.modRevision > until) break;
        const isPut = type === eventType.put;
        versions.push({
          revision: kv!.modRevision,
          type: isPut ? "put" : "delete",
          value: isPut ? kv!.value : undefined,
        });
      }
      versions.splice(0, versions.length - limit);
    }
  } finally {
    clearInterval(timer);
  }
  return versions.toReversed();
}

const writerOf = ({ user = "", subject, by, address }: Partial<WriterJson> = {}): string =>
  withSubject(user, subject) || by || address || "";

/** Prints each version as the difference from the one before it. A version without a predecessor is printed whole. */
async function printObjects(session: Session, versions: readonly Version[]): Promise<void> {
  for (const [at, { revision, type, time, writer, value }] of versions.entries()) {
    const facts = [
      `Revision ${revision}`,
      type.toUpperCase(),
      time && formatTime(Date.parse(time)),
      safe(writerOf(writer)),
    ];
    printLines([...(at === 0 ? [] : [""]), paint("bold", facts.filter(Boolean).join(", "))]);
    if (value === undefined) continue;
    const previous = versions[at + 1]?.value;
    const whole = previous === undefined ? await yamlOf(value) : undefined;
    printLines(
      whole === undefined ? await differenceLines(session, previous, value) : [session.bytes(whole)],
    );
  }
}

function noVersionsHint(key: Buffer, { until }: Bounds): string {
  return (
    `No versions of ${quote(key)} found${until === undefined ? "" : ` up to revision ${until}`}: ` +
    "the key did not exist, or its history has been compacted.\n" +
    "history takes one key; for a prefix, use keelson ctl diff --prefix. To find deleted keys, use keelson undelete."
  );
}

export async function history(session: Session): Promise<void> {
  const key = bytesOf(session.exactly(1, "history requires exactly one key")[0]);
  const revision = session.line.number("rev");
  const bounds = {
    limit: Number(session.line.number("limit")) || Infinity,
    until: revision > 0n ? revision : undefined,
  };
  // This read finds a reachable endpoint for `askRest`. It also makes `history` fail with the same errors as `get`,
  // such as "permission denied".
  await session.call("range", { key, countOnly: true });
  const versions = (await askRest(session, key, bounds)) ?? (await replay(session, key, bounds));
  if (versions.length === 0) complain(noVersionsHint(key, bounds));
  const isForPerson = decodesObjects(session) && session.line.given("write-out") === undefined;
  if (isForPerson && versions.some(({ value }) => value !== undefined && isKubernetes(value)))
    return printObjects(session, versions);
  const rows = versions.map(({ revision, type, time = "", writer, value }) => [
    String(revision),
    type.toUpperCase(),
    time !== "" && isTerminal(1) ? formatTime(Date.parse(time)) : time,
    safe(writerOf(writer)),
    value === undefined ? "" : session.isHex ? session.bytes(value) : quote(value),
  ]);
  session.show({
    json: { key, versions },
    table: { titles: ["revision", "type", "time", "writer", "value"], rows },
  });
}
