/** Calls the REST operations of managed mode, at whichever member answers. */
import { isLoopbackUrl } from "../../base/net/loopback";
import { type RestResponse, RestUnreachable } from "../../client/rest-client";
import { isSecure } from "../../client/server-address";
import type { ManagedJson } from "../../rest/operations/managed";
import { groupedByCause, refusalOf, type Remote } from "../inspect/remote";
import type { Existing, Method, PathOf, ResponseOf } from "../rest-operations";

/** An attempt failed, but a later one may succeed: a member is unreachable, or there is no leader. */
export class Unavailable extends Error {
  override readonly name = "Unavailable";
}

export const notManagedText =
  "managed mode is not active on this member: start all members with --peers and the same --cluster-size";

export class ManagedClient {
  /** The state that was read last. */
  last: ManagedJson | undefined;
  /** The endpoint that `last` came from. */
  #source: string | undefined;

  constructor(private readonly remote: Remote) {}

  /**
   * Returns the state, which is stale only if no member has a current one. Throws {@link Unavailable}, or an `Error`
   * if a member refuses.
   */
  async read(): Promise<ManagedJson> {
    const failures: Error[] = [];
    let found: { readonly state: ManagedJson; readonly endpoint: string } | undefined;
    for (const endpoint of this.#endpoints()) {
      try {
        found = { state: await this.#readAt(endpoint), endpoint };
        if (!found.state.stale) break;
      } catch (error) {
        if (this.remote.options.endpoints.includes(endpoint)) failures.push(error as Error);
      }
    }
    if (found === undefined) {
      const refusal = failures.find((error) => !(error instanceof Unavailable));
      throw refusal ?? new Unavailable(groupedByCause(failures.map(({ message }) => message)).join("; "));
    }
    this.#source = found.endpoint;
    return (this.last = found.state);
  }

  /** Sends a change to a member that has a leader. Repeating any of these changes is harmless. */
  async change<Verb extends Exclude<Method, "GET">, Path extends PathOf<Verb>>(
    method: Verb,
    path: Existing<Verb, Path>,
    json?: object,
  ): Promise<ResponseOf<Verb, Path>> {
    const { stale, managed, waiting } = await this.read();
    const why = waiting.map(({ message }) => message).join(" ");
    if (stale) throw new Unavailable(why || "this member cannot reach a leader");
    if (!managed) throw new Error(why || notManagedText);
    return this.#request(this.#source!, method, path, json);
  }

  /** Scaling may remove all given endpoints, so the members that stay are tried last. */
  #endpoints(): Set<string> {
    const given = this.remote.options.endpoints;
    // Credentials must not travel unencrypted, or go to a local server that merely has a member's loopback URL.
    const isSuitable = (url: string): boolean =>
      (isSecure(url) ? given.some(isSecure) : !given.some(isSecure)) &&
      (!isLoopbackUrl(url) || given.some(isLoopbackUrl));
    const advertised = (this.last?.members ?? []).flatMap(({ state, clientUrls }) =>
      state === "leaving" ? [] : clientUrls.filter(isSuitable),
    );
    return new Set([...(this.#source === undefined ? [] : [this.#source]), ...given, ...advertised]);
  }

  async #readAt(endpoint: string): Promise<ManagedJson> {
    const state = await this.#request(endpoint, "GET", "/managed");
    if (!Array.isArray(state.steps)) throw new Error(`${endpoint}: not a Keelson REST endpoint`);
    if (this.last !== undefined && state.clusterId !== this.last.clusterId)
      throw new Unavailable(`${endpoint}: belongs to a different cluster (${state.clusterId})`);
    return state;
  }

  async #request<Verb extends Method, Path extends PathOf<Verb>>(
    endpoint: string,
    method: Verb,
    path: Existing<Verb, Path>,
    json?: object,
  ): Promise<ResponseOf<Verb, Path>> {
    let response: RestResponse<ResponseOf<Verb, Path>>;
    try {
      response = await this.remote.request(this.remote.clientOf(endpoint), method, path, json);
    } catch (error) {
      if (!(error instanceof RestUnreachable)) throw error;
      throw new Unavailable(`${endpoint}: ${error.wasAborted ? "request timed out" : error.reason}`);
    }
    const { status, body, problem } = response;
    if (body !== undefined) return body;
    // A load balancer or a waiting member may answer without a problem document.
    if ([429, 502, 503, 504].includes(status))
      throw new Unavailable(
        `${endpoint}: ${typeof problem?.detail === "string" ? problem.detail : `HTTP ${status}`}`,
      );
    if (problem?.type === "urn:keelson:problem:not-found")
      throw new Error(
        `${endpoint}: this member runs a version that does not support ${path === "/managed" ? "managed mode" : "this command"}`,
      );
    throw new Error(`${endpoint}: ${refusalOf(response)}`);
  }
}
