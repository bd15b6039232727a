/** Finds a server that answers among several endpoints. */
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import { Connection } from "./grpc-connection";
import { isSecure, serverAddressOf } from "./server-address";
import type { ClientTls } from "./tls";

/** If an endpoint has not answered within this time, the next one is dialed in parallel. */
const headStartMs = 150;
const streamWindowBytes = 4 * 1024 ** 2;
export const dialTimeoutDefaultMs = 2000;

/**
 * No server answered. The message lists each endpoint with its error. `definite` is true if the request was never sent,
 * so it cannot have taken effect.
 */
export class Unreachable extends StoreError {
  constructor(text: string, definite: boolean, code: GrpcCode = GrpcCode.unavailable) {
    super(code, text, definite);
  }
}

export interface DialOptions {
  readonly tls?: ClientTls | undefined;
  readonly dialTimeoutMs?: number | undefined;
  /** Pings a server that is silent during a call, and closes the connection if the ping times out. */
  readonly keepAlive?: { readonly intervalMs: number; readonly timeoutMs: number } | undefined;
}

export interface Dialed {
  readonly endpoint: string;
  readonly connection: Connection;
}

async function open(
  endpoint: string,
  { tls, dialTimeoutMs, keepAlive }: DialOptions,
  signal: AbortSignal | undefined,
) {
  const secure = isSecure(endpoint);
  const secured = secure ? { tls: (await import("./tls")).readClientTls(tls ?? {}) } : {};
  const target = { host: "localhost", port: 0, ...serverAddressOf(endpoint), secure, ...secured };
  return Connection.open(target, {
    timeoutMs: dialTimeoutMs || dialTimeoutDefaultMs,
    streamWindowBytes,
    keepAlive,
    signal,
  });
}

/** Connects to the first endpoint that answers, or returns undefined. Calls `failed` for each that fails. */
export function dial(
  endpoints: readonly string[],
  options: DialOptions,
  failed: (endpoint: string, cause: string) => void,
): Promise<Dialed | undefined> {
  const { promise, resolve } = Promise.withResolvers<Dialed | undefined>();
  const others = endpoints.length > 1 ? new AbortController() : undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let begun = 0;
  let failures = 0;
  const tryNext = (): void => {
    clearTimeout(timer);
    const endpoint = endpoints[begun++];
    if (endpoint === undefined) return;
    if (begun < endpoints.length) timer = setTimeout(tryNext, headStartMs);
    open(endpoint, options, others?.signal).then(
      (connection) => {
        if (others?.signal.aborted) return connection.close();
        clearTimeout(timer);
        others?.abort();
        resolve({ endpoint, connection });
      },
      (error: Error) => {
        if (others?.signal.aborted) return;
        failed(endpoint, messageOf(error.message.startsWith("cannot connect") ? error.cause : error));
        if (++failures === endpoints.length) resolve(undefined);
        else tryNext();
      },
    );
  };
  if (endpoints.length === 0) resolve(undefined);
  tryNext();
  return promise;
}
