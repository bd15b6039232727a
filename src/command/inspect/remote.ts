/** The endpoints, credentials and timeout of a command's REST requests, and the flags that set them. */
import type { ClientOptions } from "../../client/grpc-client";
import { RestClient } from "../../client/rest-client";
import { notServingText } from "../../base/errors";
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
import { flag, inGroup, positiveDuration, type ValuesOf } from "../framework/flag";
import { complain } from "../framework/output";
import { formFlag } from "./conventions";
import { milliseconds } from "./screen";
import { writeOutFlag } from "../framework/report";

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

interface RemoteExtras {
  /** The cluster secret file. A waiting member reveals why it is waiting to clients that have the secret. */
  readonly secretFile?: string | undefined;
  /** Whether the command has `--command-timeout`. */
  readonly hasTimeoutFlag?: boolean;
  readonly bypassesProxy?: boolean;
}

export class Remote {
  /** The endpoint to try first, usually the one that served the previous request. */
  preferred: string | undefined;
  #secrets: readonly Uint8Array[] | undefined;
  readonly #closed = new AbortController();

  constructor(
    readonly options: ClientOptions,
    private readonly timeoutMs: number,
    private readonly isTimeoutFixed: boolean,
    private readonly extras: RemoteExtras = {},
  ) {}

  static async of(flags: ValuesOf<typeof remoteFlags>, timeoutDefaultMs = 5_000): Promise<Remote> {
    const variable = variableOf("command-timeout", process.env);
    const timeoutMs =
      flags.commandTimeout ??
      (variable ? inPlace(variable.shownAs, () => timerDuration.parse(variable.text)) : timeoutDefaultMs);
    // The variable is often set for all commands, so it does not shorten the slow requests.
    const isFixed = flags.commandTimeout !== undefined;
    const options = await readConnection(flags, process.env, complain);
    const secretFile = flags.clusterSecretFile ?? variableOf("cluster-secret-file", process.env)?.text;
    return new Remote(options, timeoutMs, isFixed, { secretFile, hasTimeoutFlag: true });
  }

  /** Ends the requests that are under way. */
  close(): void {
    this.#closed.abort();
  }

  /** The reason to show for a request that was aborted. */
  get timeoutText(): string {
    if (this.#closed.signal.aborted) return "request timed out";
    return `no response within ${this.extras.hasTimeoutFlag ? "--command-timeout" : milliseconds(this.timeoutMs)}`;
  }

  /**
   * Prefers the first healthy endpoint. A member that hangs or has no quorum would otherwise delay a slow request by
   * minutes, and leave the outcome of a write unknown.
   */
  async preferHealthy(): Promise<void> {
    const { endpoints } = this.options;
    if (endpoints.length === 1) return;
    for (const endpoint of endpoints)
      if (this.preferred === undefined && (await this.clientOf(endpoint).health()) === "healthy")
        this.preferred = endpoint;
  }

  /** A client for each endpoint, in the order in which they are tried. */
  clients(): RestClient[] {
    const { endpoints } = this.options;
    return [...new Set([this.preferred ?? endpoints[0]!, ...endpoints])].map((one) => this.clientOf(one));
  }

  clientOf(endpoint: string): RestClient {
    return new RestClient(endpoint, {
      authorization: authorizationOf(this.options),
      tls: this.options.tls,
      timeoutMs: this.timeoutMs,
      isTimeoutFixed: this.isTimeoutFixed,
      signal: this.#closed.signal,
      bypassesProxy: this.extras.bypassesProxy === true,
    });
  }

  /** Why a member waits. It tells that only to holders of the cluster secret. */
  async causeAt(client: RestClient): Promise<string | undefined> {
    if (!this.extras.secretFile) return undefined;
    // The file may be a pipe, so it is read only once.
    this.#secrets ??= this.options.tls?.secrets ?? readSecretFile(this.extras.secretFile, false).keys;
    const cause = await askCause(client, this.#secrets);
    return cause && notServingText + cause;
  }
}
