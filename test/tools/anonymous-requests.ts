/** Sends requests without credentials to a member, and reports which of them it serves. */
import { methods } from "../../src/api/methods";
import { fetchMember } from "../../src/client/direct-fetch";
import { actions, pages } from "../../src/console/pages";
import { operations } from "../../src/rest/operations/all";
import type { ClusterMember } from "./cluster";
import { frame, GrpcClient } from "./grpc-client";
import { urlOf } from "./secure-cluster";

/** Field 1 is the key or name in most requests, and a request without one may be refused just for that. */
const withKey = Buffer.from([0x0a, 1, 0x78]);
/** WatchRequests that create a watch of that key, and that ask for the revision. */
const watchRequests = [Buffer.from([0x0a, withKey.length, ...withKey]), Buffer.from([0x1a, 0])];

async function rpcIsServed(client: GrpcClient, path: string): Promise<boolean> {
  const requests = path.endsWith("Watch/Watch") ? watchRequests : [Buffer.alloc(0), withKey];
  const replies = await Promise.allSettled(
    requests.map((request) => client.raw(path, frame(request), { timeoutMs: 2_000 })),
  );
  return replies.some((reply) => reply.status === "fulfilled" && reply.value.frames.length > 0);
}

/** Resolves with `undefined` if the connection fails. */
export function askAnonymously(url: string, path: string, init: RequestInit): Promise<Response | undefined> {
  const signal = AbortSignal.timeout(10_000);
  return fetchMember(url, path, { signal, ...init }, { insecureSkipVerify: true }).catch(() => undefined);
}

async function httpIsServed(url: string, route: string): Promise<boolean> {
  const [method, path] = route.split(" ") as [string, string];
  const body = path.startsWith("/v3") ? '{"key":"eA==","create_request":{"key":"eA=="}}' : null;
  const init = { method, body, redirect: "manual", headers: { origin: url } } as const;
  const answer = await askAnonymously(url, path, init);
  if (answer === undefined) return false;
  await answer.body?.cancel().catch(() => {});
  return answer.status < 400 && answer.headers.get("location")?.startsWith("/ui/login") !== true;
}

export const watchByWebSocket = (member: ClusterMember): Promise<string> => watchAt(urlOf(member));

/** Resolves with the first message, or with "" if the connection ends without one. */
export function watchAt(url: string): Promise<string> {
  const socket = new WebSocket(`${url.replace("http", "ws")}/v3/watch`, {
    tls: { rejectUnauthorized: false },
  });
  return new Promise<string>((resolve) => {
    socket.addEventListener("open", () => socket.send('{"create_request":{"key":"eA=="}}'));
    socket.addEventListener("message", ({ data }) => resolve(String(data)));
    for (const end of ["close", "error"]) socket.addEventListener(end, () => resolve(""));
  }).finally(() => socket.close());
}

/** `rpcs` are gRPC paths, and `routes` are "METHOD /path". A watch by WebSocket is always tried. */
export async function servedAt(
  url: string,
  rpcs: readonly string[],
  routes: readonly string[],
): Promise<string[]> {
  const client = new GrpcClient(url, { acceptsAnyServer: true });
  const rpcResults = await Promise.all(rpcs.map((path) => rpcIsServed(client, path)));
  client.close();
  const served = rpcs.filter((_, at) => rpcResults[at]);
  for (const route of routes) if (await httpIsServed(url, route)) served.push(route);
  if ((await watchAt(url)).includes('"result"')) served.push("WebSocket");
  return served;
}

/** Reports which anonymous requests a member with TLS serves on loopback. */
export function servedOf(
  member: ClusterMember,
  rpcs: readonly string[],
  routes: readonly string[],
): Promise<string[]> {
  return servedAt(urlOf(member), rpcs, routes);
}

const filled = (path: string): string => path.replaceAll(/\{\w+\}|:\w+|\*/g, "1");

export const allRpcs = methods.flatMap(({ path, pathAliases }) => [path, ...pathAliases]);

export const allRoutes = [
  ...methods.flatMap(({ gatewayPaths }) => gatewayPaths.map((path) => `POST ${path}`)),
  ...operations.map(({ method, path }) => `${method} /api/v1${filled(path)}`),
  ...pages.map(({ path }) => `GET /ui${filled(path)}`),
  ...actions.map(({ path }) => `POST /ui${filled(path)}`),
  ...["/", "/docs", "/api/v1/openapi.json", "/debug/vars", "/debug/pprof/", "/metrics", "/version"].map(
    (path) => `GET ${path}`,
  ),
  ...["/health", "/livez", "/readyz"].map((path) => `GET ${path}`),
];

export const sampleRpcs = ["KV/Put", "Watch/Watch", "Maintenance/Status"].map(
  (name) => `/etcdserverpb.${name}`,
);
export const sampleRoutes = ["POST /v3/kv/range", "PUT /api/v1/kv/x", "GET /api/v1/overview", "GET /ui/keys"];

/** Runs `work`, and meanwhile sends one request of each API after another. Resolves with those that were served. */
export async function servedDuring(
  members: readonly ClusterMember[],
  work: () => Promise<unknown>,
): Promise<string[]> {
  const served = new Set<string>();
  const state = { isDone: false };
  const strangers = members.map(async (member) => {
    for (let isLast = false; !isLast; await Bun.sleep(100)) {
      isLast = state.isDone;
      if (member.running)
        for (const request of await servedOf(member, sampleRpcs, sampleRoutes)) served.add(request);
    }
  });
  await work().finally(() => (state.isDone = true));
  await Promise.all(strangers);
  return [...served];
}
