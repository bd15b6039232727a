/** Sends a command's REST request to the first member that can serve it. */
import {
  type RequestExtras,
  type RestClient,
  type RestResponse,
  RestUnreachable,
} from "../client/rest-client";
import { joinSentences } from "../base/text/sentences";
import { Failure } from "./framework/failure";
import { groupedByCause, refusalOf, type Remote } from "./inspect/remote";
import { loginAdviceOf } from "./login-advice";
import { safe } from "./inspect/screen";
import type { Existing, Method, PathOf, ResponseOf } from "./rest-operations";

export interface RequestOptions extends RequestExtras {
  readonly body?: object;
  /** The command that shows whether a write with an unknown outcome was applied. */
  readonly checkWith?: string | undefined;
  /** Returns status 404 for a missing resource, instead of failing. */
  readonly allowsMissing?: boolean;
  /** Returns the response for a point that is older than the history, instead of failing. */
  readonly allowsCompacted?: boolean;
  /** Appends the problem's advice to its message. Only for operations whose advice is not specific to REST. */
  readonly showsFix?: boolean;
  /** The request changes nothing despite its method, as in a dry run. */
  readonly isReadOnly?: boolean;
  /** The first release that has the operation, if it is later than 0.3.0. */
  readonly since?: string;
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
}

/** A request has failed because no member can serve it at present. */
export class NotServed extends Failure {}

type AnyRequest = RestRequest<Method, string>;

/** A failed attempt to send the request to one member. */
interface FailedAttempt {
  readonly reason: string;
  /** The member may have applied the request, unless it changes nothing. */
  readonly hasUnknownOutcome: boolean;
  /** The same member may serve the request later. */
  readonly isTemporary: boolean;
  /** All other members would respond in the same way. */
  readonly isFinal: boolean;
}

/** Resolves with a successful response. Otherwise throws a `Failure` that names each cause once. */
export async function sendRequest<Verb extends Method, Path extends PathOf<Verb>>(
  remote: Remote,
  request: RestRequest<Verb, Existing<Verb, Path>>,
): Promise<ServedResponse<ResponseOf<Verb, Path>>> {
  const { method, path, body } = request;
  const failures: (FailedAttempt & { readonly endpoint: string })[] = [];
  for (const client of clientsFor(remote, request)) {
    let failure: FailedAttempt;
    try {
      const response = await remote.request(client, method, path, body, request);
      if (isExpected(response, request, mayHaveApplied(request, failures))) return { ...response, client };
      failure = refusedAttempt(response, request);
    } catch (error) {
      if (!(error instanceof RestUnreachable)) throw error;
      failure = unansweredAttempt(error);
    }
    failures.push({ ...failure, endpoint: client.endpoint });
    if (failure.isFinal || couldApplyTwice(request, failures)) break;
  }
  const lines = groupedByCause(failures.map(({ endpoint, reason }) => `${endpoint}: ${reason}`));
  if (mayHaveApplied(request, failures)) lines.push(unknownOutcomeText(request));
  const isTemporary = failures.some((failure) => failure.isTemporary);
  throw new (isTemporary ? NotServed : Failure)(1, safe(joinSentences(...lines)));
}

/** Sends a GET request, and resolves with the body of the response. */
export async function getBody<Path extends PathOf<"GET">>(
  remote: Remote,
  path: Existing<"GET", Path>,
  extras: Omit<RequestOptions, "allowsMissing"> = {},
): Promise<ResponseOf<"GET", Path>> {
  return (await sendRequest(remote, { method: "GET", path, ...extras })).body!;
}

function clientsFor(remote: Remote, { client }: AnyRequest): RestClient[] {
  return client ? [client] : remote.options.endpoints.map((endpoint) => remote.clientOf(endpoint));
}

/** Whether the caller gets the response: a success, or one of the problems that it handles itself. */
function isExpected(response: RestResponse<unknown>, request: AnyRequest, mayBeApplied: boolean): boolean {
  const { status, body, problem } = response;
  if (status === 204 || body !== undefined) return true;
  if (request.allowsCompacted && problem?.type === "urn:keelson:problem:compacted") return true;
  const isMissing = status === 404 && !isUnknownToMember(response);
  // The resource may be missing only because an earlier attempt has removed it.
  return isMissing && request.allowsMissing === true && !mayBeApplied;
}

function mayHaveApplied(request: AnyRequest, failures: readonly FailedAttempt[]): boolean {
  const { method, isReadOnly = method === "GET" } = request;
  return !isReadOnly && failures.some(({ hasUnknownOutcome }) => hasUnknownOutcome);
}

/** PUT and DELETE have the same effect when they are repeated. A POST does not. */
function couldApplyTwice(request: AnyRequest, failures: readonly FailedAttempt[]): boolean {
  return request.method === "POST" && mayHaveApplied(request, failures);
}

function unknownOutcomeText({ checkWith }: AnyRequest): string {
  return `The change may have been applied${checkWith ? `; check with ${checkWith}` : ""}.`;
}

function refusedAttempt(response: RestResponse<unknown>, request: AnyRequest): FailedAttempt {
  const { status, problem } = response;
  const isUnsupported = isUnknownToMember(response);
  return {
    reason: isUnsupported
      ? `this command requires Keelson ${request.since ?? "0.3.0"} or later.`
      : reasonOf(response, request),
    hasUnknownOutcome: problem?.outcome === "unknown" || isGatewayError(response),
    isTemporary: status === 503 || status === 504,
    // Another member may run a newer release. Other refusals are not repeated, because each wrong password counts
    // towards the login throttle.
    isFinal: status < 500 && !isUnsupported,
  };
}

function unansweredAttempt(error: RestUnreachable): FailedAttempt {
  const isDownOrBusy = /^(?:ECONNREFUSED|ETIMEDOUT)$/.test(Object(error.cause).code);
  return {
    reason: `${error.wasAborted ? "no response within --command-timeout" : error.reason}.`,
    hasUnknownOutcome: error.mayHaveArrived,
    isTemporary: error.wasAborted || isDownOrBusy,
    isFinal: false,
  };
}

/** Whether the member runs a release that lacks the operation, or a field of the request. */
function isUnknownToMember({ status, problem }: RestResponse<unknown>): boolean {
  if (status === 405 || (status === 404 && !problem?.type)) return true;
  const detail = String(problem?.detail);
  // Older members use the same problem types as for a missing resource and an invalid body.
  return status === 404
    ? ["API path not found.", "This is no path of the API."].includes(detail)
    : status === 400 && /^The body at \S+: Unexpected property\.$/.test(detail);
}

/** A proxy that has lost its connection to the member cannot know whether the request was applied. */
function isGatewayError({ status, problem }: RestResponse<unknown>): boolean {
  return status >= 500 && !String(problem?.type).startsWith("urn:keelson:");
}

function reasonOf(response: RestResponse<unknown>, { showsFix }: AnyRequest): string {
  if (isGatewayError(response)) return `HTTP ${response.status}, probably from a proxy or load balancer.`;
  const { detail, fix } = response.problem ?? {};
  const isDenied = response.status === 403 || loginAdviceOf(response) !== undefined;
  if (typeof detail !== "string" || isDenied) return refusalOf(response);
  if (showsFix && typeof fix === "string" && [400, 413].includes(response.status))
    return joinSentences(detail, fix);
  return detail;
}
