/** The pages about a member: health, metrics, versions and the process. */
import type { IncomingHttpHeaders } from "node:http";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { hidden } from "../../../base/files/secret-path";
import type { Logger } from "../../../base/log";
import { admitted, shown } from "../../../config/secret-settings";
import { secrecyOf } from "../../../config/settings";
import type { Metrics } from "../../../metrics/metrics";
import { openFilesMax } from "../../connection-limit";
import { acceptedEncodings } from "../accept-encoding";
import { checksOf, type CheckType, HealthChecks, type Reply } from "./health-checks";
import type { HealthSource } from "./health-source";

export interface PageParts {
  readonly health: HealthSource;
  readonly metrics: Metrics;
  readonly log: Logger;
  /** How long a health check waits for a read. Default 7000, the timeout of other requests. */
  readonly healthTimeoutMs?: number;
  /** True for --listen-metrics-urls: health and metrics only, without /version and /debug/vars. Default false. */
  readonly metricsOnly?: boolean;
  /** Removes /debug/vars, which needs no login. */
  readonly hidesCommandLine?: boolean;
  /** Unless this returns true, /debug/vars omits the arguments. */
  readonly isOpenToAll?: () => boolean;
}

export interface Page {
  /**
   * Whether the check of the Host header is skipped. Health probes and metrics scrapers need this, because they may
   * reach the machine under any name.
   */
  readonly anyHost: boolean;
  readonly answer: (query: URLSearchParams, headers: IncomingHttpHeaders) => Promise<Reply>;
}

/** All pages by path. They allow only GET, except /metrics, which allows every method as in etcd. */
export function createPages(parts: PageParts): ReadonlyMap<string, Page> {
  const { health, metrics, log, healthTimeoutMs = 7_000, metricsOnly = false } = parts;
  const checks = new HealthChecks(health, metrics, log, healthTimeoutMs);
  const exposition = new MetricsPage(metrics);
  const pages = new Map<string, Page>();
  const add = (path: string, answer: Page["answer"], anyHost = true): void =>
    void pages.set(path, { anyHost, answer });

  add("/health", (query) => checks.health(query));
  for (const type of Object.keys(checksOf) as CheckType[]) {
    add(`/${type}`, (query) => checks.run(type, undefined, query));
    for (const name of checksOf[type]) add(`/${type}/${name}`, (query) => checks.run(type, name, query));
  }
  add("/metrics", (_query, headers) => exposition.answer(headers["accept-encoding"]?.toString()));
  if (metricsOnly) return pages;
  add("/version", async () => {
    const { etcdserver, etcdcluster, storage } = health.versions();
    return json(JSON.stringify({ etcdserver, etcdcluster, storage }));
  });
  if (parts.hidesCommandLine === true) return pages;
  // This page shows the process's command line. The Host header is checked, so that a foreign website cannot read
  // the page through DNS rebinding.
  add(
    "/debug/vars",
    async () => json(debugVars(parts.isOpenToAll?.() === true), "application/json; charset=utf-8"),
    false,
  );
  return pages;
}

function json(body: string, type = "application/json"): Reply {
  return { status: 200, body, headers: { "content-type": type } };
}

/** /debug/vars needs no login, so it also hides where backups are stored and how they are reached. */
const privateFlag = /^(?:initial-cluster-token|backup-to|s3-.+)$/;

/** The command line without secrets. */
export function shownCommandLine(words: readonly string[]): string[] {
  return words.map((word, position) => {
    const [, flag, name, value] = /^(--?(\w[\w-]*))=(.*)$/s.exec(word) ?? [];
    const before = /^--?([\w-]+)$/.exec(words[position - 1] ?? "")?.[1] ?? "";
    if (secrecyOf(before) !== undefined || !word.startsWith("-")) return shownValue(before, word);
    return flag === undefined ? word : `${flag}=${shownValue(name!, value!)}`;
  });
}

function shownValue(name: string, text: string): string {
  if (privateFlag.test(name)) return hidden;
  const secrecy = secrecyOf(name);
  // A request must not wait for a file system, so an unusual path is hidden too.
  const path = admitted(secrecy, text, () => false);
  return shown(secrecy, path);
}

/** The JSON of etcd's page /debug/vars. `memstats` has only the fields that Bun can report. */
function debugVars(showsCommandLine: boolean): string {
  const { heapUsed, heapTotal, rss } = process.memoryUsage();
  return JSON.stringify({
    cmdline: showsCommandLine ? shownCommandLine([process.execPath, ...process.argv.slice(2)]) : ["keelson"],
    file_descriptor_limit: Math.min(openFilesMax(), Number.MAX_SAFE_INTEGER),
    memstats: {
      Alloc: heapUsed,
      Sys: rss,
      HeapAlloc: heapUsed,
      HeapSys: heapTotal,
      HeapInuse: heapUsed,
      HeapIdle: Math.max(0, heapTotal - heapUsed),
    },
  });
}

const compress = promisify(gzip);

/** Serves /metrics in the Prometheus text format. If the client accepts gzip, the page shrinks to about a tenth. */
export class MetricsPage {
  /** Set while the page is being rendered. Concurrent scrapes share this promise, so the page is rendered only once. */
  #text: Promise<string> | undefined;
  #compressed: Promise<Buffer> | undefined;

  constructor(private readonly metrics: Metrics) {}

  async answer(acceptEncoding: string | undefined): Promise<Reply> {
    const headers = { "content-type": this.metrics.contentType, vary: "Accept-Encoding" };
    if (!acceptedEncodings(acceptEncoding).has("gzip"))
      return { status: 200, body: await this.#make(), headers };
    this.#compressed ??= this.#make()
      .then((text) => compress(text))
      .finally(() => {
        this.#compressed = undefined;
      });
    return { status: 200, body: await this.#compressed, headers: { ...headers, "content-encoding": "gzip" } };
  }

  #make(): Promise<string> {
    return (this.#text ??= this.metrics.text().finally(() => {
      this.#text = undefined;
    }));
  }
}
