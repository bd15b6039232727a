/** A whole member in this process, asked over REST without a socket, or over HTTP where that is the point. */
import { join } from "node:path";
import { parseCommandLine } from "../../src/config/parse";
import type { ManagedOptions, ServerOptions } from "../../src/config/server-options";
import { CapturingLogger } from "../../src/base/test-support";
import type { Server } from "../../src/server/client-apis";
import { runManagedServer } from "../../src/server/managed/managed-server";
import { startServer } from "../../src/server/server";
import type { BodyWriter } from "../../src/api/http/answer";
import { Problem } from "../../src/api/http/problem";
import { basePath } from "../../src/api/paths";
import { freePorts, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { newestLevel } from "../../src/base/feature-level";

export interface Asked {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly bytes: Uint8Array;
  readonly text: string;
  /** The body as JSON; undefined when it is none. */
  readonly json: unknown;
}

/** What lies at a path inside JSON, as text; "undefined" where there is nothing. */
export function at(json: unknown, ...path: readonly (string | number)[]): string {
  let value = json;
  for (const name of path) value = (value as Record<string | number, unknown> | undefined)?.[name];
  return typeof value === "string" ? value : (JSON.stringify(value) ?? "undefined");
}

export interface AskOptions {
  readonly headers?: Readonly<Record<string, string>>;
  /** Anything but bytes and text is sent as JSON. */
  readonly body?: unknown;
  /** The client leaves after this long, whether the answer is complete or not. */
  readonly leaveAfterMs?: number;
  /** The client leaves once it has the first piece of a stream, or in NDJSON the whole first line. */
  readonly leaveAfterFirst?: boolean;
  /** The client leaves once it has this many whole lines of a stream. */
  readonly leaveAfterLines?: number;
}

/** What a body is sent as. */
function bodyBytes(body: unknown): { readonly bytes: Uint8Array; readonly type: string } {
  if (body instanceof Uint8Array) return { bytes: body, type: "application/octet-stream" };
  if (typeof body === "string") return { bytes: Buffer.from(body), type: "text/plain" };
  return { bytes: Buffer.from(JSON.stringify(body)), type: "application/json" };
}

function answered(status: number, headers: Readonly<Record<string, string>>, bytes: Uint8Array): Asked {
  const text = Buffer.from(bytes).toString("utf8");
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    json = undefined;
  }
  return { status, headers, bytes, text, json };
}

function startManaged(
  options: ServerOptions,
  managed: ManagedOptions,
  log: CapturingLogger,
  fatal: (error: unknown) => void,
): Promise<Server> {
  const { promise, resolve, reject } = Promise.withResolvers<Server>();
  let isStopping = false;
  const serving = (server: Server | undefined): void => {
    if (server === undefined) return;
    const stop = (): Promise<void> => {
      isStopping = true;
      return server.stop();
    };
    resolve({ ...server, stop });
  };
  const events = { fatal, serving, isStopping: () => isStopping, waiting() {}, beforeFatalExit() {} };
  runManagedServer(options, managed, log, events).catch(reject);
  return promise;
}

/**
 * Waits until all members are connected to each other, have published their client URLs, and are at the newest feature
 * level. A founder has its name from the start, but refuses requests until it has published.
 */
export function untilFormed(harnesses: readonly RestHarness[]): Promise<void> {
  return until("the cluster has formed", () =>
    harnesses.every(
      ({ server: { member } }) =>
        member.state.featureLevel === newestLevel &&
        member.state.cluster
          .members()
          .every(({ ID, clientURLs }) => clientURLs.length > 0 && member.newestLevelOf(ID) !== undefined),
    ),
  );
}

/**
 * Waits for the commit that turns compression on. Rows written before it are uncompressed, and partly exempt from the
 * quota until they are converted. A test can fill a small quota in that time.
 */
function untilQuotaApplies({ member: { state, options } }: Server): Promise<void> {
  const { compression = true } = options;
  return until(
    "the first conversion has ended",
    () => state.store.rows.codec.compresses === compression && !state.conversion.isResizing({ compression }),
  );
}

export class RestHarness {
  private constructor(
    readonly server: Server,
    readonly directory: string,
    readonly log: CapturingLogger,
  ) {}

  static async start(
    flags: readonly string[] = [],
    directory = join(scratchDir("rest"), "data"),
  ): Promise<RestHarness> {
    const parsed = parseCommandLine(
      [
        `--data-dir=${directory}`,
        "--listen-client-urls=http://127.0.0.1:0",
        "--listen-peer-urls=http://127.0.0.1:0",
        "--unsafe-no-fsync",
        ...flags,
      ],
      {},
    );
    if (parsed.kind !== "server") throw new Error(JSON.stringify(parsed));
    const log = new CapturingLogger();
    const fatal = (error: unknown): void => {
      throw error instanceof Error ? error : new Error(String(error));
    };
    const { options } = parsed;
    const server = await (options.managed === undefined
      ? startServer(options, log, { fatal, removed() {} })
      : startManaged(options, options.managed, log, fatal));
    // Until the feature level is raised, the newest features are disabled.
    if (server.member.state.cluster.members().length === 1) {
      await server.member.reachesLevel(newestLevel);
      // The wait lasts a commit interval, so tests without a quota skip it.
      if (flags.some((flag) => flag.startsWith("--quota-backend-bytes"))) await untilQuotaApplies(server);
    }
    return new RestHarness(server, directory, log);
  }

  /** A managed cluster of one member, named m0. */
  static async startManaged(flags: readonly string[] = []): Promise<RestHarness> {
    const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
    const own = [
      "--name=m0",
      `--peers=${url}`,
      `--listen-peer-urls=${url}`,
      `--initial-advertise-peer-urls=${url}`,
    ];
    const harness = await RestHarness.start([...own, ...flags]);
    await until("the cluster is managed", () => harness.server.member.managed.record !== undefined);
    return harness;
  }

  /** Members of one new cluster, all in this process. */
  static async startCluster(count: number): Promise<RestHarness[]> {
    const ports = await freePorts(count);
    const cluster = ports.map((port, at) => `m${at}=http://127.0.0.1:${port}`).join(",");
    const members = await Promise.all(
      ports.map((port, at) =>
        RestHarness.start([
          `--name=m${at}`,
          `--initial-cluster=${cluster}`,
          `--initial-advertise-peer-urls=http://127.0.0.1:${port}`,
          `--listen-peer-urls=http://127.0.0.1:${port}`,
        ]),
      ),
    );
    await untilFormed(members);
    return members;
  }

  /** Such as http://127.0.0.1:34567. */
  get url(): string {
    return this.server.clientUrls[0]!;
  }

  /** Asks the API in this process; a streamed body is collected until it ends or fails. */
  async ask(
    method: string,
    path: string,
    { headers = {}, body, leaveAfterMs, leaveAfterFirst, leaveAfterLines }: AskOptions = {},
  ): Promise<Asked> {
    const sent = body === undefined ? undefined : bodyBytes(body);
    const all: Record<string, string> = {};
    if (sent !== undefined) {
      all["content-type"] = sent.type;
      all["content-length"] = String(sent.bytes.length);
    }
    for (const [name, value] of Object.entries(headers)) all[name.toLowerCase()] = value;
    const closing: (() => void)[] = [];
    const answer = await this.server.rest.ask({
      method,
      target: basePath + path,
      header: (name) => all[name],
      readBody: async (bytesMax) => {
        if ((sent?.bytes.length ?? 0) > bytesMax) throw new Problem("too-large", "The body is too large.");
        return sent?.bytes ?? new Uint8Array(0);
      },
      onClose: (listener) => void closing.push(listener),
    });
    if (typeof answer.body === "function") {
      const pieces: Buffer[] = [];
      const writer: BodyWriter = {
        write: (piece) => {
          pieces.push(Buffer.from(piece as string));
          const isInLine = all["accept"] === "application/x-ndjson" && !pieces.at(-1)!.includes("\n");
          if (leaveAfterFirst === true && !isInLine) leave();
          if (leaveAfterLines !== undefined && pieces.join("").split("\n").length > leaveAfterLines) leave();
          return true;
        },
        drained: () => new Promise((resolve) => setImmediate(resolve)),
        get over() {
          return left;
        },
      };
      let left = false;
      const leave = (): void => {
        left = true;
        for (const listener of closing) listener();
      };
      const timer = leaveAfterMs === undefined ? undefined : setTimeout(leave, leaveAfterMs);
      try {
        await answer.body(writer);
      } catch (error) {
        if (!left) throw error;
      } finally {
        clearTimeout(timer);
      }
      return answered(answer.status, answer.headers, Buffer.concat(pieces));
    }
    const bytes =
      typeof answer.body === "string" ? Buffer.from(answer.body) : (answer.body ?? new Uint8Array(0));
    return answered(answer.status, answer.headers, bytes);
  }

  stop(): Promise<void> {
    return this.server.stop();
  }
}
