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

export interface RestRequest extends RequestExtras {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  /** Relative to `/api/v1`, with its query. */
  readonly path: string;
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

export interface ServedResponse<Body> extends RestResponse<Body> {
  /** The member that responded. Jobs and previews exist only there. */
  readonly client: RestClient;
}

/** A request has failed because no member can serve it at present. */
export class NotServed extends Failure {}

/** Whether the member runs a release that lacks the operation, or a field of the request. */
function isUnknownToMember({ status, problem }: RestResponse<unknown>): boolean {
  if (status === 405 || (status === 404 && !problem?.type)) return true;
  const detail = String(problem?.detail);
  // Older members use the same problem types as for a missing resource and an invalid body.
  return status === 404
    ? ["API path not found.", "This is no path of the API."].includes(detail)
    : status === 400 && /^The body at \S+: Unexpected property\.$/.test(detail);
}

/** Resolves with a successful response. Otherwise throws a `Failure` that names each cause once. */
export async function sendRequest<Body>(remote: Remote, request: RestRequest): Promise<ServedResponse<Body>> {
  const { method, path, body, checkWith, allowsMissing = false, isReadOnly = method === "GET" } = request;
  const failures: { endpoint: string; reason: string }[] = [];
  const unsupported = `this command requires Keelson ${request.since ?? "0.3.0"} or later.`;
  let mayHaveApplied = false;
  let isTemporary = false;
  const clients = request.client
    ? [request.client]
    : remote.options.endpoints.map((one) => remote.clientOf(one));
  for (const client of clients) {
    const { endpoint } = client;
    try {
      const response = await remote.request<Body>(client, method, path, body, request);
      const { status, problem } = response;
      if (status === 204 || response.body !== undefined) return { ...response, client };
      if (request.allowsCompacted && problem?.type === "urn:keelson:problem:compacted")
        return { ...response, client };
      const isUnsupported = isUnknownToMember(response);
      isTemporary ||= status === 503 || status === 504;
      if (status === 404 && !isUnsupported && allowsMissing && !mayHaveApplied)
        return { ...response, client };
      failures.push({ endpoint, reason: isUnsupported ? unsupported : reasonOf(response, request) });
      mayHaveApplied ||= !isReadOnly && (problem?.outcome === "unknown" || isGatewayError(response));
      // Other members would refuse it too, and each wrong password counts towards the login throttle.
      if (status < 500 && !isUnsupported) break;
    } catch (error) {
      if (!(error instanceof RestUnreachable)) throw error;
      const reason = error.wasAborted ? "no response within --command-timeout" : error.reason;
      failures.push({ endpoint, reason: `${reason}.` });
      isTemporary ||= error.wasAborted || /^(?:ECONNREFUSED|ETIMEDOUT)$/.test(Object(error.cause).code);
      mayHaveApplied ||= !isReadOnly && error.mayHaveArrived;
    }
    // Repeating a POST could apply it twice.
    if (mayHaveApplied && method === "POST") break;
  }
  const lines = groupedByCause(failures.map(({ endpoint, reason }) => `${endpoint}: ${reason}`));
  if (mayHaveApplied)
    lines.push(`The change may have been applied${checkWith ? `; check with ${checkWith}` : ""}.`);
  throw new (isTemporary ? NotServed : Failure)(1, safe(joinSentences(...lines)));
}

/** Sends a GET request, and resolves with the body of the response. */
export async function getBody<Body>(
  remote: Remote,
  path: string,
  extras: Omit<RestRequest, "method" | "path" | "allowsMissing"> = {},
): Promise<Body> {
  return (await sendRequest<Body>(remote, { method: "GET", path, ...extras })).body!;
}

/** A proxy that has lost its connection to the member cannot know whether the request was applied. */
function isGatewayError({ status, problem }: RestResponse<unknown>): boolean {
  return status >= 500 && !String(problem?.type).startsWith("urn:keelson:");
}

function reasonOf(response: RestResponse<unknown>, { showsFix }: RestRequest): string {
  if (isGatewayError(response)) return `HTTP ${response.status}, probably from a proxy or load balancer.`;
  const { detail, fix } = response.problem ?? {};
  const isDenied = response.status === 403 || loginAdviceOf(response) !== undefined;
  if (typeof detail !== "string" || isDenied) return refusalOf(response);
  if (showsFix && typeof fix === "string" && [400, 413].includes(response.status))
    return joinSentences(detail, fix);
  return detail;
}
