/** The JSON gateway. It serves /v3/* over HTTP/1.1 with the handlers of the method table. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { ByteBudget, unreadResponses } from "../../base/byte-budget";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { requestBytesMaxDefault, unreadRangeBytesMax, gatewayRequestBytesMax } from "../../base/limits";
import type { Logger } from "../../base/log";
import { Deadlines } from "../../api/deadlines";
import { Admission } from "../../api/admission";
import { LeaderWatch } from "../../api/leader-watch";
import { methods, type BoundMethod } from "../../api/methods";
import type { GrpcServerOptions } from "../grpc/options";
import { bodyBytesMax, type GatewayCore, writeError } from "./call";
import { StreamGatewayCall } from "./stream";
import { UnaryGatewayCall } from "./unary";

/** Default for {@link GatewayOptions.answerBytesMax}: half of the limit for all protocols. */
const answerBytesMaxDefault = Math.floor(unreadRangeBytesMax / 2);

export interface GatewayOptions extends Pick<GrpcServerOptions, "methods" | "admission" | "observer"> {
  readonly log: Logger;
  /** Whether a client certificate names its holder in logs and statistics while authentication is off. */
  readonly namesClients?: boolean;
  /** How often the gateway checks that there is a leader, for streams with `hasleader`. Default 1000. */
  readonly electionTimeoutMs?: number;
  /** etcd's --max-request-bytes. Applies to the encoded message, not to its JSON text. Default 1.5 MiB. */
  readonly requestBytesMax?: number;
  /**
   * Limits the total size of all large responses that are being sent. Above the limit, further large range requests are
   * refused. Default 1 GiB, less on small machines.
   */
  readonly answerBytesMax?: number;
  /** Called when a handler has broken an invariant. The process must end then. */
  readonly onFatal?: (error: Error) => void;
}

export interface Gateway {
  /** Answers one request. `path` has no query and begins with /v3/ or /v3beta/. */
  handle(request: IncomingMessage, response: ServerResponse, path: string): void;
  /** The maximum size of a request message as JSON text. Larger messages are refused. */
  readonly bodyBytesMax: number;
  /** Whether the body of a request to this path is a stream, which may stay open without limit. */
  takesStream(path: string): boolean;
  /**
   * Ends all streams with status Unavailable and lets the other calls finish. Resolves when no call is left.
   */
  stop(): Promise<void>;
  /** What the gateway has in memory now. All numbers are zero when there is no call. */
  counts(): { readonly calls: number; readonly bufferedRequestBytes: number; readonly answerBytes: number };
}

/** The prefix of an older API version. Its paths are served like those with /v3/. */
const betaPrefix = "/v3beta/";

function presentPath(path: string): string {
  return path.startsWith(betaPrefix) ? `/v3/${path.slice(betaPrefix.length)}` : path;
}

export function createGateway(options: GatewayOptions): Gateway {
  const byPath = new Map<string, BoundMethod>();
  for (const bound of new Set(options.methods.values())) {
    for (const path of bound.method.gatewayPaths) byPath.set(path, bound);
  }
  /** Paths of known RPCs that have no handler on this server. They get Unimplemented; unknown paths get Not Found. */
  const unbound = new Set(
    methods.flatMap((method) => method.gatewayPaths).filter((path) => !byPath.has(path)),
  );

  const admission = options.admission ?? new Admission();
  const core: GatewayCore = {
    admission,
    namesClients: options.namesClients ?? false,
    requestBytesMax: options.requestBytesMax ?? requestBytesMaxDefault,
    observer: options.observer ?? {},
    log: options.log,
    onFatal: options.onFatal ?? ((): void => {}),
    deadlines: new Deadlines(),
    calls: new Set(),
    leaderWatch: new LeaderWatch(admission.member),
    requests: new ByteBudget(gatewayRequestBytesMax),
    responses: new ByteBudget(options.answerBytesMax ?? answerBytesMaxDefault, unreadResponses),
  };
  const leaderCheck = setInterval(() => core.leaderWatch.check(), options.electionTimeoutMs ?? 1000);
  leaderCheck.unref();
  let stopping = false;

  return {
    handle(request, response, path): void {
      const known = presentPath(path);
      const bound = byPath.get(known);
      let refusal: StoreError | undefined;
      if (bound === undefined && !unbound.has(known))
        refusal = new StoreError(GrpcCode.notFound, "Not Found");
      else if (request.method !== "POST")
        refusal = new StoreError(GrpcCode.unimplemented, "Method Not Allowed");
      else if (bound === undefined)
        refusal = new StoreError(GrpcCode.unimplemented, `unknown method ${known}`);
      else if (stopping) refusal = refuse("stopped");
      if (refusal !== undefined || bound === undefined) {
        request.on("error", () => {});
        request.resume();
        if (refusal !== undefined) writeError(response, refusal);
        return;
      }
      const call =
        bound.kind === "unary"
          ? new UnaryGatewayCall(core, bound, request, response)
          : new StreamGatewayCall(core, bound, request, response);
      call.start();
    },

    bodyBytesMax: bodyBytesMax(core),
    takesStream: (path) => byPath.get(presentPath(path))?.method.kind === "bidi_streaming",

    async stop(): Promise<void> {
      stopping = true;
      clearInterval(leaderCheck);
      for (const call of core.calls) {
        if (call.bound.kind === "stream") call.cancelWith(refuse("stopped"));
      }
      while (core.calls.size > 0) await new Promise((resolve) => setTimeout(resolve, 10));
      core.deadlines.close();
    },

    counts: () => ({
      calls: core.calls.size,
      bufferedRequestBytes: core.requests.total,
      answerBytes: core.responses.total,
    }),
  };
}
