/** Calls the REST operations of managed mode, at whichever member answers. */
import { isLoopbackUrl } from "../../base/net/loopback";
import { isSecure } from "../../client/server-address";
import type { ManagedJson } from "../../rest/operations/managed";
import type { Remote } from "../inspect/remote";
import type { Existing, Method, PathOf, ResponseOf } from "../rest-operations";
import { keepFailure, RequestFailed, type RestRequest, sendRequest, summaryOf } from "../rest-request";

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
        if (!this.remote.options.endpoints.includes(endpoint)) continue;
        failures.push(error as Error);
        if (error instanceof RequestFailed && error.isFinal) break;
      }
    }
    if (found === undefined) {
      const Kind = failures.every((error) => error instanceof Unavailable) ? Unavailable : Error;
      throw new Kind(summaryOf(failures));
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
    return this.#request(this.#source!, { method, path, body: json });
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
    const state = await this.#request(endpoint, { method: "GET", path: "/managed", requiredField: "steps" });
    if (this.last !== undefined && state.clusterId !== this.last.clusterId)
      throw new Unavailable(`${endpoint}: belongs to a different cluster (${state.clusterId})`);
    return state;
  }

  async #request<Verb extends Method, Path extends PathOf<Verb>>(
    endpoint: string,
    request: RestRequest<Verb, Existing<Verb, Path>>,
  ): Promise<ResponseOf<Verb, Path>> {
    const client = this.remote.clientOf(endpoint);
    const result = await sendRequest<Verb, Path>(this.remote, { ...request, client }).catch(keepFailure);
    if (!(result instanceof RequestFailed)) return result.body!;
    throw [undefined, 429, 502, 503, 504].includes(result.status) ? new Unavailable(result.message) : result;
  }
}
