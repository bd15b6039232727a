/** The pages about a member: health, metrics, versions and the process. */
import type { IncomingHttpHeaders } from "node:http";
import type { Logger } from "../../../base/log";
import type { Metrics } from "../../../metrics/metrics";
import { checksOf, HealthChecks, type CheckType, type Reply } from "./health-checks";
import { debugVars } from "./debug-vars";
import type { HealthSource } from "./health-source";
import { MetricsPage } from "./metrics-page";

interface PageParts {
  readonly health: HealthSource;
  readonly metrics: Metrics;
  readonly log: Logger;
  /** How long a health check waits for its read. */
  readonly healthTimeoutMs: number;
  /** True for --listen-metrics-urls, where /version and /debug/vars are not served. */
  readonly metricsOnly: boolean;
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
  const { health, metrics, log, healthTimeoutMs, metricsOnly } = parts;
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
  // This page shows the process's command line. The Host header is checked, so that a foreign website cannot read
  // the page through DNS rebinding.
  add("/debug/vars", async () => json(debugVars(), "application/json; charset=utf-8"), false);
  return pages;
}

function json(body: string, type = "application/json"): Reply {
  return { status: 200, body, headers: { "content-type": type } };
}
