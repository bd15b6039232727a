/** One run of a command of `keelson ctl`: its settings, its client and its output. */
import { refusals, StoreError } from "../../base/errors";
import {
  type CallOptions,
  type ClientOptions,
  GrpcClient,
  isJwt,
  type MethodName,
  type RequestOf,
  type ResponseOf,
  wasRefused,
} from "../../client/grpc-client";
import { shown } from "../../config/secret-settings";
import { readConnection, variableOf } from "../connection-flags";
import { withoutPasswords } from "../../config/passwords";
import { hexEscaped } from "../framework/byte-text";
import { complain } from "../framework/output";
import { Failure } from "../framework/failure";
import type { Call } from "../framework/command-line";
import { readPoint, startPoint } from "./common";
import { badArguments, errorText, exit, failsWith } from "./failure";
import { Printer } from "./printer";

const requestBytesDefault = 2 * 1024 ** 2;
/** The shortest keepalive interval. Servers close the connection of a gRPC client that pings too often. */
const keepAliveShortestMs = 10_000;

export function warn(line: string): void {
  complain(`Warning: ${withoutPasswords(line)}`);
}

export class Session extends Printer {
  /** The endpoints as typed, without passwords, in the same order as in `#client`. Empty until the client is created. */
  endpointNames: readonly string[] = [];
  /** The moment that `--rev` names, if its revision is compacted. gRPC cannot read its keys. */
  moment: string | undefined;
  #client: GrpcClient | undefined;
  #isLoggedIn = false;
  readonly #problems = new Map<string, string>();
  #warnsAtOnce = false;

  /** Reads global flags, such as --endpoints, from environment variables. The command's own flags are skipped. */
  readVariables(): void {
    const { line } = this;
    for (const name of line.flags.keys()) {
      const variable =
        name === "help" || line.command.flags?.[name] ? undefined : variableOf(name, process.env);
      if (variable === undefined) continue;
      if (line.given(name) === undefined) line.set(name, variable.text, variable.shownAs);
      else if (this.isLink && variable.shownAs.startsWith("ETCDCTL_")) {
        throw new Failure(
          exit.error,
          `conflicting environment variable: ${variable.shownAs} and --${name} are both set; remove one`,
        );
      }
    }
  }

  /** The options of a call that must end within `--command-timeout`. */
  get limited(): CallOptions {
    return { timeoutMs: this.line.durationMs("command-timeout") };
  }

  /** Call options in which `--command-timeout` limits only the time to reach a server. */
  get noDeadline(): CallOptions {
    return { ...this.limited, waitsForAnswer: true };
  }

  async call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    options = this.limited,
  ): Promise<ResponseOf<Name>> {
    return (await this.client()).call(name, request, options);
  }

  /** Changes a user or role, and prints `sentence`. */
  async change<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    sentence: string,
  ): Promise<void> {
    this.confirm(await this.call(name, request, this.noDeadline), sentence);
  }

  /** The client, logged in. */
  async client(): Promise<GrpcClient> {
    const client = await this.unconnected();
    if (!this.#isLoggedIn) await client.logIn(this.limited).catch(failsWith(exit.connection));
    this.#isLoggedIn = true;
    return client;
  }

  /** The client for a long-running command. It prints connection problems as they occur. */
  lastingClient(): Promise<GrpcClient> {
    this.#warnsAtOnce = true;
    return this.client();
  }

  /** Returns the client without connecting or logging in. */
  async unconnected(): Promise<GrpcClient> {
    if (this.#client !== undefined) return this.#client;
    const { line } = this;
    // Reject an invalid output format before the command changes anything.
    this.format();
    const domain = line.text("discovery-srv");
    const discovered = domain === "" ? "" : await (await import("./discovery")).discoverEndpoints(line);
    const endpoints = discovered || line.text("endpoints");
    this.endpointNames = endpoints
      .split(",")
      .map((one) => withoutPasswords(one.trim()))
      .filter(Boolean);
    if (this.endpointNames.length === 0)
      throw new Failure(exit.connection, "etcdclient: no available endpoints");
    const options = await this.clientOptions(endpoints);
    const serverName = domain === "" || line.isOn("insecure-discovery") ? undefined : domain;
    if (line.isOn("debug")) this.#printSettings();
    return (this.#client = new GrpcClient({ ...options, tls: { ...options.tls, serverName } }));
  }

  /** Builds client options from the flags. If `prefix` is "dest-", reads `--dest-cert` instead of `--cert`, etc. */
  async clientOptions(endpoints: string, prefix = ""): Promise<ClientOptions> {
    const { line } = this;
    const [cert, key, cacert] = ["cert", "key", "cacert"].map((name) => {
      if (line.given(name) === "") throw badArguments(`empty string is passed to --${name} option`);
      return line.given(prefix + name);
    });
    const insecureSkipTlsVerify = prefix === "" && line.isOn("insecure-skip-tls-verify");
    const flags = {
      endpoints,
      certsDir: prefix === "" ? line.given("certs-dir") : undefined,
      clusterSecretFile: prefix === "" ? line.given("cluster-secret-file") : undefined,
      cert,
      key,
      cacert,
      insecureSkipTlsVerify,
      insecureTransport: line.isOn(`${prefix}insecure-transport`),
      user: line.given(`${prefix}user`),
      password: line.given(`${prefix}password`),
      tokenFile: prefix === "" ? line.given("token-file") : undefined,
      dialTimeout: line.text("dial-timeout"),
    };
    const options = await readConnection(flags, {}, this.isLink ? () => {} : warn).catch(
      failsWith(exit.usage),
    );
    const intervalMs = line.durationMs("keepalive-time");
    return {
      ...options,
      // Pass the TLS files even if no given endpoint uses TLS. The command may also dial URLs from the member list.
      tls: {
        caFile: cacert,
        certFile: cert,
        keyFile: key,
        insecureSkipVerify: insecureSkipTlsVerify,
        ...options.tls,
      },
      waitsForServer: true,
      keepAlive:
        intervalMs > 0
          ? {
              intervalMs: Math.max(intervalMs, keepAliveShortestMs),
              timeoutMs: line.durationMs("keepalive-timeout") || 2 * keepAliveShortestMs,
            }
          : undefined,
      requestBytesMax: Number(line.number("max-request-bytes")) || requestBytesDefault,
      responseBytesMax: Number(line.number("max-recv-bytes")) || 2 ** 31 - 1,
      onProblem: (endpoint, cause) => {
        if (this.#warnsAtOnce || line.isOn("debug")) warn(`${endpoint}: ${cause}`);
        else this.#problems.set(endpoint, cause);
      },
    };
  }

  #printSettings(): void {
    for (const name of [...this.line.flags.keys()].sort()) {
      if (name === "help" || this.line.command.flags?.[name]) continue;
      const text = shown(this.line.flags.get(name)!.type.secrecy, this.line.text(name));
      complain(`ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}=${text}`);
    }
  }

  /** Warns of unreachable endpoints after the command has succeeded on another one. */
  warnOfProblems(): void {
    const used = this.#client?.endpoint;
    if (this.isLink || used === undefined) return;
    const failed = [...this.#problems].filter(([endpoint]) => endpoint !== used);
    if (failed.length > 0)
      warn(`${failed.map((problem) => problem.join(": ")).join("; ")}; using ${used} instead`);
  }

  /** Adds the endpoint and the likely cause to an authentication or permission error. */
  explained(error: unknown): unknown {
    const refusal = error instanceof Failure ? error.cause : error;
    const hint = this.line.flags.has("confirm") ? confirmationHint(refusal) : undefined;
    if (hint !== undefined) return new Failure(exit.error, `${errorText(error)}\n${hint}`);
    const cause = this.#denialCauseOf(refusal);
    if (cause === undefined || this.isLink || this.#client?.endpoint === undefined) return error;
    return new Failure(
      error instanceof Failure ? error.exitCode : exit.error,
      `${errorText(error)} (${this.#client.endpoint}: ${cause})`,
    );
  }

  #denialCauseOf(refusal: unknown): string | undefined {
    const user = this.#client?.options.login?.name;
    const hasJwt = isJwt(this.#client?.options.token?.() ?? "");
    if (wasRefused(refusal, "permissionDenied"))
      return `${hasJwt ? "the token's user" : (user ?? "the certificate's user does not exist, or")} has no role that permits this`;
    if (wasRefused(refusal, "invalidAuthToken") && hasJwt)
      return "the token in --token-file was rejected; the member's log has the reason";
    if (wasRefused(refusal, "authFailed")) return "check the user name and password";
    if (wasRefused(refusal, "noPasswordUser"))
      return "pass the user's certificate with --cert and --key instead of --user";
    if (user !== undefined || this.line.arguments[0] === "") return undefined;
    if (this.line.given("token-file") && wasRefused(refusal, "userEmpty", "invalidAuthToken"))
      return "the content of --token-file is not a JWT, and the admin token works only for REST; correct the file, or pass --user";
    return wasRefused(refusal, "userEmpty") ? "authentication required; pass --user" : undefined;
  }
}

/** Replaces a time or a moment's name in `--rev` with a revision. */
async function resolveRevisionFlag(session: Session): Promise<void> {
  const { line } = session;
  const type = line.flags.get("rev")?.type;
  if ((type !== readPoint && type !== startPoint) || /^-?\d*$/.test(line.text("rev"))) return;
  const { pointAt } = await import("./history-point");
  const { revision, moment } = await pointAt(session, line.text("rev"), "--rev");
  session.moment = moment;
  line.set("rev", String(type === startPoint ? revision + 1n : revision));
}

/** Turns a function that takes a session into the `run` of a command. */
export function inSession(work: (session: Session) => Promise<void>): (call: Call) => Promise<void> {
  return async ({ line, isLink }) => {
    const session = new Session(line, isLink);
    session.readVariables();
    try {
      await resolveRevisionFlag(session);
      await work(session);
    } catch (error) {
      throw session.explained(error);
    }
    session.warnOfProblems();
  };
}

/**
 * Explains how to confirm a range delete in a protected prefix, because the server's error only mentions the header.
 * Returns undefined for other errors.
 */
function confirmationHint(error: unknown): string | undefined {
  const start = `${refusals.protectedPrefix.text}: `;
  if (!(error instanceof StoreError) || !error.message.startsWith(start)) return undefined;
  const flags = error.message
    .slice(start.length)
    .split(",")
    .map((prefix) => `--confirm ${shellWord(prefix)}`);
  return `Nothing was deleted. To confirm, run the command again with ${flags.join(" ")}`;
}

/** Converts a percent-encoded prefix to a shell word. */
function shellWord(encoded: string): string {
  if (/^[\w@+=:./-]+$/.test(encoded)) return encoded;
  const escaped = encoded.replace(/%([\da-f]{2})|[^ -~]|['\\]/gi, (found, digits?: string) =>
    digits === undefined ? hexEscaped(Buffer.from(found)) : `\\x${digits}`,
  );
  return escaped === encoded ? `'${encoded}'` : `$'${escaped}'`;
}
