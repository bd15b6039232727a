/** The one function through which commands call the REST API, with the rule for trying another endpoint. */
import { messageOf, notServingText } from "../base/errors";
import { joinSentences } from "../base/text/sentences";
import {
  isStream,
  type RequestExtras,
  type RestClient,
  type RestResponse,
  RestUnreachable,
  rethrowing,
} from "../client/rest-client";
import { Failure } from "./framework/failure";
import type { Remote } from "./inspect/remote";
import { safe } from "./inspect/screen";
import { type FailedAttempt, lacksOperation, refusedAttempt, unansweredAttempt } from "./rest-failure";
import type { Existing, Method, PathOf, ResponseOf } from "./rest-operations";

export interface RequestOptions extends RequestExtras {
  /** A byte stream is sent as an upload. A stream can be read only once, so only one member is tried. */
  readonly body?: object | undefined;
  /** A successful response without this field does not come from Keelson. */
  readonly requiredField?: string;
  /** The command that shows whether a write with an unknown outcome was applied. */
  readonly checkWith?: string | undefined;
  /** Returns status 404 for a missing resource, instead of failing. */
  readonly allowsMissing?: boolean;
  /** Returns the response for a point that is older than the history, instead of failing. */
  readonly allowsCompacted?: boolean;
  /** Appends the server's suggested fix to the error message, unless the fix applies only to HTTP clients. */
  readonly showsFix?: boolean;
  /** The request changes nothing despite its method, as in a dry run. */
  readonly isReadOnly?: boolean;
  /** Repeating this POST request is harmless, as it is for PUT and DELETE. */
  readonly isRepeatable?: boolean;
  /** Sends the request only to this member, which has the job or preview. */
  readonly client?: RestClient | undefined;
}

export interface RestRequest<Verb extends Method, Path> extends RequestOptions {
  readonly method: Verb;
  /** Relative to `/api/v1`, with its query. */
  readonly path: Path;
}

export interface ServedResponse<Body> extends RestResponse<Body> {
  /** The member that responded. Jobs and previews exist only there. */
  readonly client: RestClient;
  /** Why the endpoints that were tried before have failed. Empty if there were none. */
  readonly skipped: string;
}

type AnyRequest = RestRequest<Method, string>;
type Attempt = FailedAttempt & { readonly endpoint: string };

/** The message names each cause once, with its endpoints. The other fields describe the last response. */
export class RequestFailed extends Failure {
  /** Undefined if no endpoint has responded. */
  readonly status: number | undefined;
  readonly isUnsupported: boolean;
  /** True if a retry would fail at every member. */
  readonly isFinal: boolean;
  /** No member can serve the request at present, but one may later. */
  readonly isTemporary: boolean;
  /** True if no endpoint responded, and at least one closed the connection. */
  readonly wasDisconnected: boolean;
  readonly mayHaveApplied: boolean;

  constructor(request: AnyRequest, attempts: readonly Attempt[]) {
    super(1, failureText(request, attempts));
    const last = attempts.findLast(({ status }) => status !== undefined);
    this.status = last?.status;
    this.isUnsupported = last?.isUnsupported === true;
    this.isFinal = last?.isFinal === true;
    this.isTemporary = attempts.some((one) => one.isTemporary);
    this.wasDisconnected = !last && attempts.some((one) => one.hasUnknownOutcome && !one.isTemporary);
    this.mayHaveApplied = mayHaveApplied(request, attempts);
  }
}

/**
 * Tries the endpoints in turn, and resolves with the first successful response. Otherwise throws {@link
 * RequestFailed}.
 */
export async function sendRequest<Verb extends Method, Path extends PathOf<Verb>>(
  remote: Remote,
  request: RestRequest<Verb, Existing<Verb, Path>>,
): Promise<ServedResponse<ResponseOf<Verb, Path>>> {
  const attempts: Attempt[] = [];
  if (!request.client) await remote.preferHealthy();
  for (const client of request.client ? [request.client] : remote.clients()) {
    const unanswered = (error: unknown): Attempt => {
      if (!(error instanceof RestUnreachable)) throw error;
      return { ...unansweredAttempt(error, remote.timeoutText), endpoint: client.endpoint };
    };
    const result = await client
      .request(request.method, request.path, request.body, request)
      .catch(unanswered);
    if ("reason" in result) attempts.push(await withLostQuorum(client, result));
    else if (isExpected(result, request, attempts)) {
      if (!request.client) remote.preferred = client.endpoint;
      const pieces =
        result.pieces &&
        rethrowing(result.pieces, (error) => new RequestFailed(request, [unanswered(error)]));
      const body = result.body as ResponseOf<Verb, Path>;
      return { ...result, ...(pieces && { pieces }), body, client, skipped: failureText(request, attempts) };
    } else {
      const refusal = refusedAttempt(await withCause(remote, client, result), request.showsFix === true);
      attempts.push(await withLostQuorum(client, { ...refusal, endpoint: client.endpoint }));
    }
    if (attempts.at(-1)!.isFinal || couldApplyTwice(request, attempts) || isStream(request.body)) break;
  }
  throw new RequestFailed(request, attempts);
}

/** Sends a GET request, and resolves with the body of the response. */
export async function getBody<Path extends PathOf<"GET">>(
  remote: Remote,
  path: Existing<"GET", Path>,
  extras: Omit<RequestOptions, "allowsMissing"> = {},
): Promise<ResponseOf<"GET", Path>> {
  return (await sendRequest(remote, { method: "GET", path, ...extras })).body!;
}

/** Sends a GET request to every endpoint at once. The results are in the order of the endpoints. */
export async function askEach<Path extends PathOf<"GET">>(
  remote: Remote,
  path: Existing<"GET", Path>,
  extras: RequestOptions = {},
): Promise<{ served: ServedResponse<ResponseOf<"GET", Path>>[]; failures: RequestFailed[] }> {
  const results = await Promise.all(
    remote.options.endpoints.map((endpoint) =>
      sendRequest<"GET", Path>(remote, {
        method: "GET",
        path,
        ...extras,
        client: remote.clientOf(endpoint),
      }).catch(keepFailure),
    ),
  );
  return {
    served: results.flatMap((result) => (result instanceof RequestFailed ? [] : [result])),
    failures: results.filter((result) => result instanceof RequestFailed),
  };
}

/** A `catch` handler that returns a {@link RequestFailed}, and throws any other error. */
export function keepFailure(error: unknown): RequestFailed {
  if (error instanceof RequestFailed) return error;
  throw error;
}

/** Whether an error, or its cause, is a request failure that may succeed on a later retry. */
export const isTemporary = (error: unknown): error is Failure =>
  error instanceof RequestFailed ? error.isTemporary : error instanceof Failure && isTemporary(error.cause);

/** A `catch` handler that ignores the failure of an optional request. */
export const ignoreFailure = (error: unknown): undefined => void keepFailure(error);

/** Merges lines of the form "endpoint: cause" that have the same cause. */
export function groupedByCause(lines: readonly string[]): string[] {
  const causeOf = (line: string): string => line.slice(line.indexOf(": "));
  return [...Map.groupBy(lines, causeOf)].map(
    ([cause, group]) => group.map((line) => line.slice(0, -cause.length)).join(", ") + cause,
  );
}

/** One message for requests that each went to a single endpoint. */
export function summaryOf(failures: readonly Error[]): string {
  return joinSentences(...groupedByCause(failures.map(({ message }) => message)));
}

function failureText(request: AnyRequest, attempts: readonly Attempt[]): string {
  const { checkWith, isRepeatable } = request;
  const lines = groupedByCause(attempts.map(({ endpoint, reason }) => `${endpoint}: ${reason}`));
  const advice = isRepeatable
    ? "; it is safe to run the command again"
    : checkWith && `; check with ${checkWith}`;
  if (mayHaveApplied(request, attempts)) lines.push(`The change may have been applied${advice ?? ""}.`);
  return safe(joinSentences(...lines));
}

/** Whether the caller gets the response: a success, or one of the problems that it handles itself. */
function isExpected(
  response: RestResponse<object>,
  request: AnyRequest,
  earlier: readonly Attempt[],
): boolean {
  const { status, body, problem, pieces } = response;
  if (status < 300 && request.requiredField !== undefined) return request.requiredField in (body ?? {});
  if (status === 204 || (body ?? pieces) !== undefined) return true;
  if (request.allowsCompacted && problem?.type === "urn:keelson:problem:compacted") return true;
  const isMissing = status === 404 && !lacksOperation(response);
  // The resource may be missing only because an earlier attempt has removed it.
  return isMissing && request.allowsMissing === true && !mayHaveApplied(request, earlier);
}

function mayHaveApplied(request: AnyRequest, attempts: readonly Attempt[]): boolean {
  const { method, isReadOnly = method === "GET" } = request;
  return !isReadOnly && attempts.some(({ hasUnknownOutcome }) => hasUnknownOutcome);
}

function couldApplyTwice(request: AnyRequest, attempts: readonly Attempt[]): boolean {
  return request.method === "POST" && !request.isRepeatable && mayHaveApplied(request, attempts);
}

/** Requests to a member without a leader time out with no explanation, so this adds the likely cause. */
async function withLostQuorum(client: RestClient, attempt: Attempt): Promise<Attempt> {
  if (!attempt.isTimeout || (await client.health()) !== "no-leader") return attempt;
  const cause = "The member has no leader, so the cluster may have lost its quorum; run keelson status.";
  return { ...attempt, reason: joinSentences(attempt.reason, cause) };
}

/** If the member is waiting to serve clients, puts the reason into the error response, when it is available. */
async function withCause(
  remote: Remote,
  client: RestClient,
  response: RestResponse<object>,
): Promise<RestResponse<object>> {
  if (!String(response.problem?.detail).startsWith(notServingText)) return response;
  const detail = await remote.causeAt(client).catch(messageOf);
  return detail === undefined ? response : { ...response, problem: { ...response.problem, detail } };
}
