/** Finds a server that answers among several endpoints. */
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import { LikelyPermanent, retryMsFor } from "./connection-problem";
import { ConnectFailed, Connection } from "./grpc-connection";
import { isSecure, serverAddressOf } from "./server-address";
import type { Names } from "./names";
import type { ClientTls, TlsOptions } from "./tls";
import type { FlagNames } from "./flag-names";

/** If an endpoint or address has not answered within this time, the next one is dialed in parallel. */
const headStartMs = 150;
const streamWindowBytes = 4 * 1024 ** 2;
const dialTimeoutDefaultMs = 2000;

/** Why one endpoint has not answered. */
export interface EndpointFailure {
  readonly endpoint: string;
  readonly reason: string;
}

/**
 * No server answered. The message lists each endpoint with its reason. `definite` is true if the request was never sent,
 * so it cannot have taken effect.
 */
export class Unreachable extends StoreError {
  /** The message without the endpoint, for a caller that has only one and names it itself. */
  readonly reason: string;

  constructor(
    failures: string | readonly EndpointFailure[],
    definite: boolean,
    code: GrpcCode = GrpcCode.unavailable,
  ) {
    const isText = typeof failures === "string";
    const text = isText
      ? failures
      : failures.map(({ endpoint, reason }) => `${endpoint}: ${reason}`).join("; ");
    super(code, text, definite);
    this.reason = !isText && failures.length === 1 ? failures[0]!.reason : text;
  }
}

/** The message of any error of a client that has only one endpoint, without that endpoint. */
export function withoutEndpoint(error: unknown): string {
  return error instanceof Unreachable ? error.reason : messageOf(error);
}

export interface DialOptions {
  readonly tls?: ClientTls | undefined;
  readonly dialTimeoutMs?: number | undefined;
  /** Resolves host names. Default: the runtime's resolver, which a running member must not use (`names.ts`). */
  readonly names?: Pick<Names, "addresses">;
  /** The name under which servers list this client. Default: Keelson and its version. */
  readonly userAgent?: string;
  /** The error for a server that responds in another protocol. Default: advice for an etcd endpoint. */
  readonly otherProtocolError?: string;
  /** The flags that error messages name. Default: those of `keelson ctl`. */
  readonly flagNames?: FlagNames | undefined;
  /** Pings a server that is silent during a call, and closes the connection if the ping times out. */
  readonly keepAlive?: { readonly intervalMs: number; readonly timeoutMs: number } | undefined;
}

export interface Dialed {
  readonly endpoint: string;
  readonly connection: Connection;
}

/** Connects to the first endpoint that answers, or returns undefined. Calls `failed` for each that fails. */
export async function dial(
  endpoints: readonly string[],
  options: DialOptions,
  failed: (endpoint: string, cause: string, retryMs: number) => void,
): Promise<Dialed | undefined> {
  const first = await openFirst(
    endpoints,
    (endpoint, signal) => open(endpoint, options, signal),
    (endpoint, error) =>
      error instanceof ConnectFailed
        ? failed(endpoint, error.reason, retryMsFor(error.cause))
        : failed(endpoint, error.message, retryMsFor(error)),
  );
  return first && { endpoint: first.candidate, connection: first.connection };
}

async function readTls(tls: ClientTls = {}): Promise<TlsOptions> {
  try {
    return (await import("./tls")).readClientTls(tls);
  } catch (cause) {
    throw new LikelyPermanent(messageOf(cause), { cause });
  }
}

async function open(
  endpoint: string,
  { tls, dialTimeoutMs, keepAlive, names, userAgent, otherProtocolError, flagNames }: DialOptions,
  signal: AbortSignal | undefined,
): Promise<Connection> {
  const secure = isSecure(endpoint);
  const secured = secure ? { tls: await readTls(tls) } : {};
  const target = { host: "localhost", port: 0, ...serverAddressOf(endpoint), secure, ...secured };
  const options = {
    timeoutMs: dialTimeoutMs || dialTimeoutDefaultMs,
    streamWindowBytes,
    keepAlive,
    userAgent,
    otherProtocolError,
    flagNames,
  };
  if (names === undefined || "path" in target) return Connection.open(target, { ...options, signal });
  const errors: Error[] = [];
  const first = await openFirst(
    await names.addresses(target.host),
    ({ address }, lost) =>
      Connection.open(
        { ...target, address },
        { ...options, signal: AbortSignal.any([signal, lost].filter((one) => one !== undefined)) },
      ),
    (_, error) => errors.push(error),
  );
  if (first !== undefined) return first.connection;
  // A name such as localhost often has an address at which nothing listens. Any other error says more.
  throw errors.find(({ cause }) => Object(cause).code !== "ECONNREFUSED") ?? errors[0];
}

/** Tries the candidates in order, each with a head start, and aborts the other attempts when one succeeds. */
function openFirst<Candidate>(
  candidates: readonly Candidate[],
  openOne: (candidate: Candidate, lost: AbortSignal | undefined) => Promise<Connection>,
  failed: (candidate: Candidate, error: Error) => void,
) {
  const { promise, resolve } = Promise.withResolvers<
    { candidate: Candidate; connection: Connection } | undefined
  >();
  const others = candidates.length > 1 ? new AbortController() : undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let begun = 0;
  let failures = 0;
  const tryNext = (): void => {
    clearTimeout(timer);
    const candidate = candidates[begun++];
    if (candidate === undefined) return;
    if (begun < candidates.length) timer = setTimeout(tryNext, headStartMs);
    openOne(candidate, others?.signal).then(
      (connection) => {
        if (others?.signal.aborted) return connection.close();
        clearTimeout(timer);
        others?.abort();
        resolve({ candidate, connection });
      },
      (error: Error) => {
        if (others?.signal.aborted) return;
        failed(candidate, error);
        if (++failures === candidates.length) resolve(undefined);
        else tryNext();
      },
    );
  };
  if (candidates.length === 0) resolve(undefined);
  tryNext();
  return promise;
}
