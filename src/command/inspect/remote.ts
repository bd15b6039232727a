/** Asks the REST API of a cluster, at whichever endpoint answers. */
import type { ClientOptions } from "../../client/grpc-client";
import {
  type RequestExtras,
  RestClient,
  type RestResponse,
  type RestUnreachable,
} from "../../client/rest-client";
import { messageOf, notServingText } from "../../base/errors";
import { joinSentences } from "../../base/text/sentences";
import type { OverviewJson } from "../../rest/operations/overview";
import { canWrite, writableKinds } from "../../service/status/verdict-types";
import { askCause } from "../../transport/peer/sealed-cause";
import { readSecretFile } from "../../transport/peer/cluster-secret";
import { inPlace } from "../../config/bad-usage";
import {
  authorizationOf,
  connectionFlags,
  endpointsFlag,
  readConnection,
  tokenFileFlag,
  variableOf,
} from "../connection-flags";
import { loginAdviceOf } from "../login-advice";
import { Failure } from "../framework/failure";
import { flag, inGroup, positiveDuration, type ValuesOf } from "../framework/flag";
import { complain } from "../framework/output";
import { exitCodes, formFlag } from "./conventions";
import { milliseconds } from "./screen";
import { writeOutFlag } from "../framework/report";
import {
  type Existing,
  type Method,
  type PathOf,
  type Query,
  requestOperation,
  type ResponseOf,
  type WithQuery,
} from "../rest-operations";

/** A duration that fits a timer. */
export const timerDuration = positiveDuration(2 ** 31 - 1);

export const remoteFlags = {
  "write-out": formFlag(),
  endpoints: endpointsFlag,
  ...connectionFlags,
  "command-timeout": flag(timerDuration, "timeout for each request (ETCDCTL_COMMAND_TIMEOUT; default 5s)"),
  "token-file": tokenFileFlag,
};

/** The flags of a command that sends REST requests, and prints text or JSON. */
export const clusterFlags = { ...inGroup("Connection", remoteFlags), "write-out": writeOutFlag };

/** The responses of these paths have a `members` array. A response without it does not come from Keelson. */
type MembersPath = WithQuery<"/overview" | "/activity">;

export interface OverviewWithProblems {
  readonly overview: OverviewJson;
  /** One line for each endpoint that gave no answer or belongs to another cluster. */
  readonly problems: readonly string[];
}

export class Remote {
  /** The endpoint whose answer was used for the previous request. */
  #preferred: string | undefined;
  #secrets: readonly Uint8Array[] | undefined;
  readonly #closed = new AbortController();

  constructor(
    readonly options: ClientOptions,
    private readonly timeoutMs: number,
    private readonly isTimeoutFixed: boolean,
    private readonly secretFile?: string,
  ) {}

  static async of(flags: ValuesOf<typeof remoteFlags>): Promise<Remote> {
    const variable = variableOf("command-timeout", process.env);
    const timeoutMs =
      flags.commandTimeout ??
      (variable ? inPlace(variable.shownAs, () => timerDuration.parse(variable.text)) : 5_000);
    // The variable is often set for all commands, so it does not shorten the slow requests.
    const isFixed = flags.commandTimeout !== undefined;
    const options = await readConnection(flags, process.env, complain);
    const secretFile = flags.clusterSecretFile ?? variableOf("cluster-secret-file", process.env)?.text;
    return new Remote(options, timeoutMs, isFixed, secretFile);
  }

  /** Ends the requests that are under way. */
  close(): void {
    this.#closed.abort();
  }

  /**
   * Queries all endpoints. Prefers the answers of members that can write, since others may be partitioned. Of those, the
   * worst verdict wins, because an older release checks less.
   */
  async survey(query: Query = ""): Promise<OverviewWithProblems> {
    const { endpoints } = this.options;
    const results = await Promise.allSettled(
      endpoints.map((endpoint) => this.#ask(endpoint, `/overview${query}`)),
    );
    const views = results.map((result) => (result.status === "fulfilled" ? result.value : undefined));
    const failures = results.flatMap((result) =>
      result.status === "rejected" ? [result.reason as Failure] : [],
    );
    const first = views.find((view) => view && canWrite(view)) ?? views.find((view) => view);
    if (first === undefined) throw together(failures);
    const rankOf = ({ verdict }: OverviewJson): number => writableKinds.indexOf(verdict.kind);
    const overview = views.reduce<OverviewJson>(
      (worst, view) =>
        view && view.clusterId === first.clusterId && rankOf(view) > rankOf(worst) ? view : worst,
      first,
    );
    this.#preferred = endpoints[views.indexOf(overview)];
    const foreign = views.flatMap((view, at) =>
      view && view.clusterId !== overview.clusterId
        ? [`${endpoints[at]}: belongs to a different cluster (${view.clusterId})`]
        : [],
    );
    return { overview, problems: [...failures.map(({ message }) => message), ...foreign] };
  }

  /** Tries the endpoints in turn, starting with the one that answered the previous request. */
  async get<Path extends MembersPath>(path: Existing<"GET", Path>): Promise<ResponseOf<"GET", Path>> {
    const failures: Failure[] = [];
    const { endpoints } = this.options;
    for (const endpoint of new Set([this.#preferred ?? endpoints[0]!, ...endpoints])) {
      try {
        const answer = await this.#ask(endpoint, path);
        this.#preferred = endpoint;
        return answer;
      } catch (error) {
        failures.push(error as Failure);
      }
    }
    throw together(failures);
  }

  clientOf(endpoint: string): RestClient {
    return new RestClient(endpoint, {
      authorization: authorizationOf(this.options),
      tls: this.options.tls,
      timeoutMs: this.timeoutMs,
      isTimeoutFixed: this.isTimeoutFixed,
      signal: this.#closed.signal,
      redirect: "manual",
    });
  }

  /** Like {@link RestClient.request}, but the problem of a waiting member has its cause, if that is available. */
  async request<Verb extends Method, Path extends PathOf<Verb>>(
    client: RestClient,
    method: Verb,
    path: Existing<Verb, Path>,
    content?: unknown,
    extras?: RequestExtras,
  ): Promise<RestResponse<ResponseOf<Verb, Path>>> {
    const response = await requestOperation(client, method, path, content, extras);
    if (!String(response.problem?.detail).startsWith(notServingText)) return response;
    const detail = await this.#causeAt(client.endpoint).catch(messageOf);
    return detail === undefined ? response : { ...response, problem: { ...response.problem, detail } };
  }

  async #ask<Path extends MembersPath>(
    endpoint: string,
    path: Existing<"GET", Path>,
  ): Promise<ResponseOf<"GET", Path>> {
    const response = await this.request(this.clientOf(endpoint), "GET", path).catch(
      (error: RestUnreachable) => {
        const reason = error.wasAborted ? `no response within ${milliseconds(this.timeoutMs)}` : error.reason;
        throw new Failure(exitCodes.down, `${endpoint}: ${reason}`);
      },
    );
    if (Array.isArray(Object(response.body).members)) return response.body!;
    throw new Failure(exitCodes.attention, `${endpoint}: ${refusalOf(response)}`);
  }

  /** Why a member waits. It tells that only to holders of the cluster secret. */
  async #causeAt(endpoint: string): Promise<string | undefined> {
    if (!this.secretFile) return undefined;
    // The file may be a pipe, so it is read only once.
    this.#secrets ??= this.options.tls?.secrets ?? readSecretFile(this.secretFile, false).keys;
    const cause = await askCause(this.clientOf(endpoint), this.#secrets);
    return cause && notServingText + cause;
  }
}

function together(failures: readonly Failure[]): Failure {
  return new Failure(
    Math.min(...failures.map(({ exitCode }) => exitCode)),
    groupedByCause(failures.map(({ message }) => message)).join("; "),
  );
}

/** Merges lines of the form "endpoint: cause" that have the same cause. */
export function groupedByCause(lines: readonly string[]): string[] {
  const causeOf = (line: string): string => line.slice(line.indexOf(": "));
  return [...Map.groupBy(lines, causeOf)].map(
    ([cause, group]) => group.map((line) => line.slice(0, -cause.length)).join(", ") + cause,
  );
}

export function refusalOf({ status, text, problem }: RestResponse<unknown>): string {
  const { detail, type } = problem ?? {};
  if (text.startsWith("Client sent an HTTP request to an HTTPS"))
    return "the server requires TLS; use an https:// endpoint and pass --cluster-secret-file, --certs-dir or --cacert";
  if (typeof detail !== "string")
    return `not a Keelson REST endpoint (HTTP ${status}); for etcd, use keelson ctl endpoint status`;
  if (type === "urn:keelson:problem:not-found")
    return "this member runs an older Keelson version that does not support this command";
  if (type === "urn:keelson:problem:permission-denied")
    return joinSentences(detail, "Run the command as a user with the required role.");
  return joinSentences(detail, loginAdviceOf({ status, problem }));
}
