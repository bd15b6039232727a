/**
 * Sends requests without credentials to all ports of a host. As a program, it does that on loopback as another user,
 * and prints the result: `bun requests.ts all|sample PORT...`.
 */
import { readFileSync } from "node:fs";
import { offerPath } from "../../../src/transport/peer/handshake";
import {
  allRoutes,
  allRpcs,
  askAnonymously,
  sampleRoutes,
  sampleRpcs,
  servedAt,
  watchAt,
} from "../../tools/anonymous-requests";
import { frame, GrpcClient } from "../../tools/grpc-client";
import type { Host } from "../containers/network";

export const otherUid = 65_534;

/** All requests would change the members and users of a cluster that serves them. */
export type Extent = "all" | "sample";

/** Probes, metrics, the schema, static files and the login. They reveal no keys, values or users. */
const publicRequests: ReadonlySet<string> = new Set([
  "/etcdserverpb.Auth/AuthStatus",
  "POST /v3/auth/status",
  ...["Check", "List", "Watch"].map((name) => `/grpc.health.v1.Health/${name}`),
  ...["v1", "v1alpha"].map((name) => `/grpc.reflection.${name}.ServerReflection/ServerReflectionInfo`),
  ...["/ui/login", "/", "/docs", "/debug/vars", "/metrics", "/version", "/health", "/livez", "/readyz"].map(
    (path) => `GET ${path}`,
  ),
]);

const key = btoa("x");
/** A TxnRequest that reads that key, and a WatchRequest for it. */
const [txnBytes, watchBytes] = [Buffer.from("12050a030a0178", "hex"), Buffer.from("0a030a0178", "hex")];

async function firstGrpcMessage(url: string, path: string, request: Buffer): Promise<string | undefined> {
  const client = new GrpcClient(url, { acceptsAnyServer: true });
  const { frames } = await client
    .raw(path, frame(request), { timeoutMs: 2_000 })
    .finally(() => client.close());
  return frames[0]?.toString();
}

async function firstGatewayMessage(url: string, path: string, request: object): Promise<string | undefined> {
  const answer = await askAnonymously(url, path, { method: "POST", body: JSON.stringify(request) });
  for await (const chunk of answer?.body ?? []) return Buffer.from(chunk).toString();
  return undefined;
}

/**
 * As in etcd, anyone may send an empty transaction, or open a stream in which each watch is then refused. So these count
 * only if a request for a key succeeds.
 */
const keyRequests: Readonly<Record<string, (url: string) => Promise<string | undefined>>> = {
  "/etcdserverpb.KV/Txn": (url) => firstGrpcMessage(url, "/etcdserverpb.KV/Txn", txnBytes),
  "/etcdserverpb.Watch/Watch": (url) => firstGrpcMessage(url, "/etcdserverpb.Watch/Watch", watchBytes),
  "POST /v3/kv/txn": (url) =>
    firstGatewayMessage(url, "/v3/kv/txn", { success: [{ request_range: { key } }] }),
  "POST /v3/watch": (url) => firstGatewayMessage(url, "/v3/watch", { create_request: { key } }),
  WebSocket: watchAt,
};

async function givesAccess(url: string, request: string): Promise<boolean> {
  const ask = keyRequests[request];
  if (ask === undefined) return !publicRequests.has(request);
  const message = await ask(url);
  return message !== undefined && !/user name is empty|permission denied/.test(message);
}

/** Read from the kernel, so that no listener is overlooked. */
export function listeningPorts({ pid }: Host): number[] {
  const table = ["tcp", "tcp6"].map((name) => readFileSync(`/proc/${pid}/net/${name}`, "utf8")).join("");
  const ports = Array.from(table.matchAll(/:(\w{4}) \w+:0000 0A /g), ([, port]) =>
    Number.parseInt(port!, 16),
  );
  return [...new Set(ports)];
}

export const peerPort = "the peer port";
/** It shows the member's own URLs. It accepts only other members, so there is nobody to pose as. */
export const lonePeerPort = "the peer port of a single member";

/** Undefined if `url` is not a peer port, or requires credentials. */
async function openPeerPortAt(url: string): Promise<string | undefined> {
  const list = await askAnonymously(url, "/members", {});
  if (list?.ok === true) return ((await list.json()) as unknown[]).length === 1 ? lonePeerPort : peerPort;
  // A member compares the cluster id of a handshake only after it has checked the credentials.
  const ids = ["cluster", "from", "to", "incarnation"].map((name) => [`keelson-${name}`, "1"]);
  const headers = [...ids, ["keelson-protocol", "1-999"], ["keelson-version", "test"]];
  const refusal = await askAnonymously(url, offerPath, { headers });
  return (await refusal?.text())?.includes("wrong-cluster") === true ? peerPort : undefined;
}

/** Resolves with the requests that were served, with or without TLS, except the public ones. */
export async function servedOn(address: string, ports: readonly number[], extent: Extent): Promise<string[]> {
  const served = new Set<string>();
  for (const url of ports.flatMap((port) => [`http://${address}:${port}`, `https://${address}:${port}`])) {
    // Hundreds of failed handshakes would cost most of the test's time, and prove no more than a few.
    const isWorthAll = extent === "all" && (await askAnonymously(url, "/version", {})) !== undefined;
    const [rpcs, routes] = isWorthAll ? [allRpcs, allRoutes] : [sampleRpcs, sampleRoutes];
    const openPeerPort = await openPeerPortAt(url);
    if (openPeerPort !== undefined) served.add(openPeerPort);
    for (const request of await servedAt(url, rpcs, routes))
      if (await givesAccess(url, request)) served.add(request);
  }
  return [...served].toSorted();
}

if (import.meta.main) {
  const [extent, ...ports] = process.argv.slice(2);
  // Only now, because that user may be unable to read the sources.
  process.setgroups!([]);
  process.setgid!(otherUid);
  process.setuid!(otherUid);
  console.log(JSON.stringify(await servedOn("127.0.0.1", ports.map(Number), extent as Extent)));
  process.exit(0);
}
