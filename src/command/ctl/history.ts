/** The `history` command. It lists the versions of a key that have not been compacted yet. */
import type { GrpcClient } from "../../client/grpc-client";
import { RestClient } from "../../client/rest-client";
import { cancelReasonOf, eventType, Watcher } from "../../client/watcher";
import { basicAuthorization } from "../connection-flags";
import { bytesOf } from "../framework/byte-text";
import { quote } from "../framework/go-text";
import type { Session } from "./session";

const pageVersions = 1000;
const progressMs = 50;

interface Version {
  readonly revision: bigint;
  readonly type: string;
  readonly time?: string | undefined;
  readonly writer?: Readonly<Record<string, string>> | undefined;
  readonly value: Uint8Array | undefined;
}

interface RestPage {
  readonly versions: readonly (Pick<Version, "type" | "time" | "writer"> & {
    readonly modRevision: string;
    readonly value?: string;
    readonly value64?: string;
  })[];
  readonly before?: string;
}

/**
 * Reads the history from Keelson's REST API, which also tells who wrote each version and when. Throws if the server has
 * no such API.
 */
async function askRest(
  { endpoint, options }: GrpcClient,
  key: Buffer,
  limit: number,
  timeoutMs: number,
): Promise<Version[]> {
  const authorization = basicAuthorization(options.login);
  const rest = new RestClient(endpoint!, { authorization, tls: options.tls, timeoutMs, bypassesProxy: true });
  const versions: Version[] = [];
  let before: string | undefined;
  do {
    const path = `/history64/${key.toString("base64url")}?limit=${Math.min(limit - versions.length, pageVersions)}${before === undefined ? "" : `&before=${before}`}`;
    const { status, body: page } = await rest.request<RestPage>("GET", path);
    if (page === undefined) throw new Error(`HTTP status ${status}`);
    for (const { modRevision, type, time, writer, value = "", value64 } of page.versions) {
      const bytes = value64 === undefined ? Buffer.from(value) : Buffer.from(value64, "base64url");
      versions.push({
        revision: BigInt(modRevision),
        type,
        time,
        writer,
        value: type === "put" ? bytes : undefined,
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
async function replay(session: Session, key: Buffer, limit: number, startRevision = 1n): Promise<Version[]> {
  const [kept] =
    (await session.call("range", { key, revision: startRevision }).catch(() => undefined))?.kvs ?? [];
  const versions: Version[] =
    kept !== undefined && kept.modRevision < startRevision
      ? [{ revision: kept.modRevision, type: "put", value: kept.value }]
      : [];
  const watcher = new Watcher(await session.client(), { key, startRevision }, session.limited);
  const timer = setInterval(() => watcher.requestProgress(), progressMs);
  try {
    for await (const response of watcher) {
      if (response.compactRevision > 0n) return await replay(session, key, limit, response.compactRevision);
      if (response.canceled) throw new Error(cancelReasonOf(response));
      if (!response.created && response.events.length === 0) break;
      for (const { type, kv } of response.events) {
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

export async function history(session: Session): Promise<void> {
  const key = bytesOf(session.exactly(1, "history needs one key")[0]);
  const limit = Number(session.line.number("limit")) || Infinity;
  // This read finds a reachable endpoint for `askRest`. It also makes `history` fail with the same errors as `get`,
  // such as "permission denied".
  await session.call("range", { key, countOnly: true });
  const versions = await askRest(
    await session.client(),
    key,
    limit,
    session.line.durationMs("command-timeout"),
  ).catch(() => replay(session, key, limit));
  const rows = versions.map(({ revision, type, time = "", writer = {}, value }) => [
    String(revision),
    type.toUpperCase(),
    time,
    writer["user"] || writer["by"] || writer["address"] || "",
    value === undefined ? "" : session.isHex ? session.bytes(value) : quote(value),
  ]);
  session.show({
    json: { key, versions },
    table: { titles: ["revision", "type", "time", "writer", "value"], rows },
  });
}
