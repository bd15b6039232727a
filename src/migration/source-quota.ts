/** Finds out the quota of a source. etcd 3.4 and 3.5 report it only in their metrics. */
import { fetchMember } from "../client/direct-fetch";
import type { ClientOptions } from "../client/grpc-client";

const metricsTimeoutMs = 10_000;
/** etcd's page has about 200 kB. */
const metricsBytesMax = 8 * 1024 ** 2;
const quotaLine = /^etcd_server_quota_backend_bytes (\S+)\n/m;

/** Resolves with undefined if the endpoint does not serve etcd's metrics, as a gRPC proxy does not. */
export async function quotaInMetrics(
  endpoint: string,
  { tls }: Pick<ClientOptions, "tls">,
  signal: AbortSignal,
): Promise<number | undefined> {
  const init = {
    redirect: "manual",
    signal: AbortSignal.any([signal, AbortSignal.timeout(metricsTimeoutMs)]),
  } as const;
  let text = "";
  try {
    const { body } = await fetchMember(endpoint, "/metrics", init, tls);
    for await (const piece of body ?? []) {
      text += Buffer.from(piece).toString("latin1");
      if (text.length > metricsBytesMax) break;
    }
  } catch {
    signal.throwIfAborted();
  }
  return Number(quotaLine.exec(text)?.[1]) || undefined;
}
