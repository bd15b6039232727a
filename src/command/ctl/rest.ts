/** Requests to Keelson's REST API, for what etcd's API does not offer. They go to the session's current endpoint. */
import type { GrpcClient } from "../../client/grpc-client";
import { joinSentences } from "../../base/text/sentences";
import { RestClient, RestUnreachable } from "../../client/rest-client";
import { authorizationOf } from "../connection-flags";
import type { CommandLine } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { safe } from "../inspect/screen";
import { exit } from "./failure";
import { loginAdviceOf } from "../login-advice";
import {
  type Existing,
  type Method,
  type PathOf,
  requestOperation,
  type ResponseOf,
} from "../rest-operations";

/** The part of a `Session` that is needed here. */
export interface RestSession {
  readonly line: CommandLine;
  client(): Promise<GrpcClient>;
  unconnected(): Promise<GrpcClient>;
}

export async function restClientOf(session: RestSession): Promise<RestClient> {
  const client = await session.client();
  const timeoutMs = session.line.durationMs("command-timeout");
  // Every user may list the members. The call finds a reachable endpoint.
  if (client.endpoint === undefined) await client.call("memberList", {}, { timeoutMs });
  return restClientAt(session, client, client.endpoint!);
}

/** For a command that makes no gRPC calls. A single endpoint may then be a listener that serves only HTTP. */
export async function restOnlyClientOf(session: RestSession): Promise<RestClient> {
  const client = await session.unconnected();
  const { endpoints } = client.options;
  return endpoints.length === 1 ? restClientAt(session, client, endpoints[0]!) : restClientOf(session);
}

function restClientAt({ line }: RestSession, { options }: GrpcClient, endpoint: string) {
  return new RestClient(endpoint, {
    authorization: authorizationOf(options),
    tls: options.tls,
    timeoutMs: line.durationMs("command-timeout"),
    bypassesProxy: true,
    redirect: "manual",
  });
}

export function getJson<Path extends PathOf<"GET">>(
  rest: RestClient,
  path: Existing<"GET", Path>,
  source: string,
): Promise<ResponseOf<"GET", Path>> {
  return requestJson(rest, { method: "GET", path }, source);
}

/**
 * Calls an operation that is only an optimization. Resolves with undefined if it fails for any reason, as it does with etcd. The
 * caller then uses etcd's API, which reports a real problem in the usual words.
 */
export async function getIfServed<Path extends PathOf<"GET">>(
  session: RestSession,
  path: Existing<"GET", Path>,
): Promise<ResponseOf<"GET", Path> | undefined> {
  try {
    return (await requestOperation(await restClientOf(session), "GET", path)).body;
  } catch (error) {
    if (error instanceof RestUnreachable) return undefined;
    throw error;
  }
}

export interface JsonRequest<Verb extends Method, Path> {
  readonly method: Verb;
  readonly path: Path;
  readonly body?: object | undefined;
}

/**
 * Error messages start with `source`, the flag or argument that caused the request. `unsupported` is the message to use
 * if the server has no such operation.
 */
export async function requestJson<Verb extends Method, Path extends PathOf<Verb>>(
  rest: RestClient,
  request: JsonRequest<Verb, Existing<Verb, Path>>,
  source: string,
  unsupported = "requires Keelson 0.3.0 or later",
): Promise<ResponseOf<Verb, Path>> {
  const { status, body, problem } = await requestOperation(
    rest,
    request.method,
    request.path,
    request.body,
  ).catch((error: unknown) => {
    if (!(error instanceof RestUnreachable) || error.wasAborted || !error.mayHaveArrived) throw error;
    const hint =
      "this command requires the REST API; if the member uses --listen-client-http-urls, the API is " +
      "served only on those URLs";
    throw new Failure(exit.error, safe(`${source}: ${error.message}; ${hint}`));
  });
  if (body !== undefined) return body;
  const fix = loginAdviceOf({ status, problem }) ?? problem?.fix;
  const reason =
    status === 404 || typeof problem?.detail !== "string"
      ? unsupported
      : typeof fix === "string"
        ? joinSentences(problem.detail, fix)
        : problem.detail;
  throw new Failure(exit.error, safe(`${source}: ${reason}`));
}
