/**
 * Requests to Keelson's REST API, for what etcd's API does not offer. The session's current endpoint is tried first.
 */
import { joinSentences } from "../../base/text/sentences";
import type { GrpcClient } from "../../client/grpc-client";
import type { CommandLine } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { Remote } from "../inspect/remote";
import type { Existing, Method, PathOf, ResponseOf } from "../rest-operations";
import { ignoreFailure, RequestFailed, type RestRequest, sendRequest } from "../rest-request";
import { exit } from "./failure";

/** The part of a `Session` that is needed here. */
export interface RestSession {
  readonly line: CommandLine;
  client(): Promise<GrpcClient>;
  unconnected(): Promise<GrpcClient>;
}

const listenerHint = "If the member uses --listen-client-http-urls, only those URLs serve the REST API.";

export async function remoteOf(session: RestSession): Promise<Remote> {
  const { options, endpoint } = await session.unconnected();
  const timeoutMs = session.line.durationMs("command-timeout");
  const remote = new Remote(options, timeoutMs, true, { hasTimeoutFlag: true, bypassesProxy: true });
  remote.preferred = endpoint;
  return remote;
}

/** Logs in and connects over gRPC, so that these steps fail as in any other command. Resolves with the endpoint. */
export async function connect(session: RestSession): Promise<string> {
  const client = await session.client();
  // Every user may list the members.
  if (client.endpoint === undefined)
    await client.call("memberList", {}, { timeoutMs: session.line.durationMs("command-timeout") });
  return client.endpoint!;
}

/**
 * Calls an operation that is only an optimization, at the current endpoint. Resolves with undefined if it fails, as it
 * does with etcd. The caller then uses etcd's API, which reports a real problem in the usual words.
 */
export async function requestIfServed<Verb extends Method, Path extends PathOf<Verb>>(
  session: RestSession,
  request: RestRequest<Verb, Existing<Verb, Path>>,
): Promise<ResponseOf<Verb, Path> | undefined> {
  const remote = await remoteOf(session);
  const client = remote.clientOf(await connect(session));
  return (await sendRequest<Verb, Path>(remote, { ...request, client }).catch(ignoreFailure))?.body;
}

/**
 * Error messages start with `source`, the flag or argument that caused the request. `alternative` is the advice if the
 * server has no such operation.
 */
export async function requestJson<Verb extends Method, Path extends PathOf<Verb>>(
  session: RestSession,
  request: RestRequest<Verb, Existing<Verb, Path>>,
  source: string,
  alternative?: string,
): Promise<ResponseOf<Verb, Path>> {
  // Log in over gRPC first, because a failed gRPC login has its own exit code. Skip this for a single endpoint, which
  // may be a listener that serves only HTTP.
  if ((await session.unconnected()).options.endpoints.length > 1) await session.client();
  try {
    return (await sendRequest<Verb, Path>(await remoteOf(session), { showsFix: true, ...request })).body!;
  } catch (error) {
    if (!(error instanceof RequestFailed)) throw error;
    const advice = error.isUnsupported ? alternative : error.wasDisconnected ? listenerHint : undefined;
    throw new Failure(exit.error, `${source}: ${joinSentences(error.message, advice)}`);
  }
}

export function getJson<Path extends PathOf<"GET">>(
  session: RestSession,
  path: Existing<"GET", Path>,
  source: string,
): Promise<ResponseOf<"GET", Path>> {
  return requestJson(session, { method: "GET", path }, source);
}
