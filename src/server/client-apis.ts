/** Starts the APIs through which clients use a member, and stops them again. */
import type { ServerOptions } from "../config/server-options";
import { startBackgroundThreads } from "../storage/background-threads";
import { startIdleCollector } from "./idle-collector";
import { type Logger } from "../base/log";
import { Member } from "../member/member";
import { ownName } from "../member/membership/publication";
import { systemClock } from "../member/system";
import { Histogram } from "../metrics/instruments";
import { type Metrics } from "../metrics/metrics";
import { startStallMonitor } from "../metrics/stall-monitor";
import type { Measures } from "../service/status/member-status";
import { type DirectoryLock } from "../storage/lock";
import { Admission } from "../api/admission";
import { createGateway } from "../transport/gateway/gateway";
import { clientNameOf } from "../transport/tls/client-check";
import { GrpcServer } from "../transport/grpc/server";
import { createClientHttpServer } from "../transport/http/client-server";
import { RestApi } from "../rest/rest";
import { hex16 } from "../base/ids";
import { hostOf, Sampler } from "../service/status/activity/sampler";
import { slowRequestMs } from "../service/status/slowness";
import { rpcMeter } from "./request-meter";
import { SlowCallLog } from "./slow-calls";
import { createHttpApis, type HttpApiBasics, httpApiBasics } from "./http-apis";
import type { ServerPorts } from "./ports";
import { createServices } from "./services";
import type { MemberView } from "../api/member-view";
import { AuditLog } from "../service/audit/audit-log";
import { rpcEvent } from "../service/audit/audited-rpcs";
import { exposureOf } from "./exposure";
import type { ServerEnds } from "./start-member";

/** How long unary calls may take to finish when the server stops. The whole stop may take 10 s. */
const stopGraceMs = 7_000;

export interface Server {
  readonly member: Member;
  /** The member's name. After a restart this is the stored name, unless the settings give another one. */
  readonly name: string;
  /** The client URLs, with port 0 replaced by the port that was bound. */
  readonly clientUrls: readonly string[];
  /** The URLs of console and REST. They differ from the client URLs when HTTP/1.1 has its own ports. */
  readonly consoleUrls: readonly string[];
  /** The REST API, for in-process calls. */
  readonly rest: RestApi;
  /**
   * Stops accepting connections, waits for running unary calls, ends all streams, and closes the member. Takes about 10
   * s at most.
   */
  stop(): Promise<void>;
}

/** Opens the metrics port as soon as the member exists, as etcd does. The client APIs open later. */
export function openMetricsPort(parts: HttpApiBasics, ports: ServerPorts): void {
  ports.metrics?.open({ http: createClientHttpServer({ ...httpApiBasics(parts), metricsOnly: true }) });
}

export async function openClientApis(
  options: ServerOptions,
  log: Logger,
  { fatal, auditOutput }: ServerEnds,
  lock: DirectoryLock,
  member: Member,
  ports: ServerPorts,
  metrics: Metrics,
  requests: Histogram,
  measures: Measures,
  /** Resolves when the member has published itself to the cluster. Undefined if it already has. */
  becomesReady: Promise<void> | undefined,
): Promise<Server> {
  const audit = new AuditLog({
    clock: systemClock,
    log,
    output: auditOutput,
    memberName: () => ownName(member),
    isRoot: (user) => member.state.auth.refusalOfRoot({ user }) === undefined,
  });
  const { auth, services, methods, health, lease, access, logins } = createServices(
    member,
    options,
    log,
    audit,
  );
  const exposure = exposureOf(options, access.enabled);
  if (exposure !== undefined) log.warn("this member is not protected from other machines", exposure);
  const slowMs = Math.min(slowRequestMs, options.warningUnaryRequestMs);
  const sampler = new Sampler({ member: hex16(member.id), slowMs, clock: systemClock });
  const meter = {
    sampler,
    latency: requests,
    slowCalls: new SlowCallLog(options.warningUnaryRequestMs, log),
    needsLogin: () => access.enabled,
  };
  ports.onRejected((cause, remote) => sampler.outcomes.failed(cause, { client: hostOf(remote) }));
  metrics.catalogue.series(
    "keelson_client_errors_total",
    "counter",
    "Failed requests and connections of clients.",
    () => Array.from(sampler.outcomes.totals, ([cause, value]) => ({ labels: { cause }, value })),
  );
  const observer = rpcMeter(metrics.grpc, meter);
  const openConnections = (): number => ports.client.connections + (ports.http?.connections ?? 0);
  let stallMs = 0;
  const view: MemberView = {
    leaderKnown: () => member.keepsUp,
    isLearner: () => member.isLearner,
    callers: access,
    denied: (method, call, error, request) => audit.record(call, { ...rpcEvent(method, request), error }),
    refusal: access.refusal.bind(access),
  };
  const admission = new Admission(view, observer);
  const shared = {
    methods,
    admission,
    electionTimeoutMs: options.electionTimeoutMs,
    requestBytesMax: options.requestBytesMax,
    observer,
    onFatal: fatal,
  };
  const grpc = new GrpcServer({
    ...shared,
    ...(options.namesUsers ? { userOf: clientNameOf } : {}),
    maxConcurrentStreams: options.concurrentStreamsMax,
    keepaliveMinTimeMs: options.keepaliveMinimumIntervalMs,
    keepaliveIntervalMs: options.keepaliveIntervalMs,
    keepaliveTimeoutMs: options.keepaliveTimeoutMs,
    log: (level, message, fields) => log[level](message, fields),
  });
  const gateway = options.gatewayEnabled
    ? createGateway({ ...shared, log, namesClients: options.namesUsers })
    : undefined;
  const { http, rest, pages, backups } = createHttpApis({
    options,
    log,
    fatal,
    member,
    admission,
    services,
    logins,
    auth,
    audit,
    gateway,
    metrics,
    meter,
    activity: {
      sampler,
      watchStreams: () => services.watch.streams,
      grpcConnections: () => grpc.connections(),
      connections: openConnections,
      takeStallMs() {
        const takenMs = stallMs;
        stallMs = 0;
        return takenMs;
      },
    },
    measures,
    adminToken: ports.adminToken,
  });

  if (options.listenClientEndpoints.some(({ port }) => port === 0)) {
    // The system chose a free port, so the advertised URLs are replaced by the real ones.
    const urls = options.advertiseClientUrls.map((url, position) => ports.client.urls[position] ?? url);
    if (becomesReady === undefined) await member.publish(urls);
    else becomesReady = becomesReady.then(() => member.publish(urls));
  }
  ports.client.open(ports.http === undefined ? { grpc, http } : { grpc });
  ports.http?.open({ http });
  becomesReady?.then(
    () => log.info("this member is known to its cluster now"),
    (error: unknown) => {
      if (!member.stopping)
        log.warn("this member could not publish its client URLs", { error: String(error) });
    },
  );
  metrics.onScrape(() => {
    const counts = grpc.counts();
    metrics.lease.renewed.value = lease.renewed;
    metrics.keelson.connections.of("grpc").set(counts.connections);
    metrics.keelson.connections.of("http").set(Math.max(0, openConnections() - counts.connections));
    metrics.keelson.watchQueuedBytes.set(services.watch.queuedBytes);
    metrics.keelson.responseBytesInFlight.set(
      counts.responseBytesInFlight + (gateway?.counts().answerBytes ?? 0),
    );
    metrics.keelson.requestBufferedBytes.set(
      counts.bufferedRequestBytes + (gateway?.counts().bufferedRequestBytes ?? 0),
    );
  });
  const stopIdleCollector = startIdleCollector();
  const stopBackgroundThreads = startBackgroundThreads();
  const stallMonitor = startStallMonitor({
    histogram: metrics.keelson.stall,
    longest: metrics.keelson.longestStall,
    // A leader that was blocked for longer than a heartbeat interval sent its heartbeats too late.
    reportMs: options.heartbeatIntervalMs,
    onStall: (lastedMs) => {
      stallMs = Math.max(stallMs, lastedMs);
      if (member.isLeader) metrics.server.heartbeatSendFailures.inc();
    },
  });
  return {
    member,
    name: ownName(member),
    clientUrls: ports.client.urls,
    consoleUrls: (ports.http ?? ports.client).urls,
    rest,
    async stop() {
      ports.stopAccepting();
      health.setServing(false);
      pages.stop();
      stallMonitor.stop();
      stopIdleCollector();
      stopBackgroundThreads();
      const grace = new Promise<void>((resolve) => void systemClock.after(stopGraceMs, resolve));
      await Promise.all([
        grpc.stop(stopGraceMs),
        Promise.race([Promise.all([gateway?.stop(), rest.stop()]), grace]),
      ]);
      audit.flush();
      await backups.stop();
      await member.stop();
      await ports.close();
      lock.release();
    },
  };
}
