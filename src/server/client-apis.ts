/** Starts the APIs through which clients use a member, and stops them again. */
import { publicText } from "../base/text/public-text";
import { Admission, withConfirmation } from "../api/admission";
import type { MemberView } from "../api/member-view";
import { hex16 } from "../base/ids";
import type { Member } from "../member/member";
import { ownName } from "../member/membership/publication";
import { systemClock } from "../base/system";
import type { Histogram } from "../metrics/instruments";
import type { RestApi } from "../rest/rest";
import { AuditLog } from "../service/audit/audit-log";
import { rpcEvent } from "../service/audit/audited-rpcs";
import type { Access } from "../service/auth/access";
import { awaitCurrentState } from "../service/auth/current-state";
import { type JwtOptions, tokenKeyOf } from "../service/auth/jwt";
import { warnOfReusedNames } from "../service/auth/reused-names";
import { RequiredAuthentication } from "../service/setup/required-authentication";
import { startReconcilers } from "./apply-file";
import { auditSteps } from "../service/managed/audit";
import { Sampler } from "../service/status/activity/sampler";
import { deploymentOf } from "../service/deployment/advice";
import type { Measures } from "../service/status/member-status";
import { auditCondition } from "./process/audit-output";
import { watchOldKeys } from "../service/status/old-keys";
import { compareSharedSettings } from "../service/status/shared-settings";
import { slowRequestMs } from "../service/status/slowness";
import type { DirectoryLock } from "../storage/lock";
import { createClientHttpServer } from "../transport/http/client-server";
import { forPasswordListener } from "../transport/http/access/password-listener";
import type { Tracer } from "../tracing/tracer";
import { refuseServingWithRootPassword } from "./root-password";
import { countClientErrors, openConnections, sampleClients } from "./client-metrics";
import { exposureOf } from "./exposure";
import { guardedDestinations } from "./restore-from/open";
import { createHttpApis, type HttpApiBasics, httpApiBasics } from "./http-apis";
import { type ServerPorts, servesOnlyGrpc } from "./ports";
import { isStranger, type MeterParts, rpcMeter } from "./request-meter";
import { createRpcApis } from "./rpc-apis";
import { RuntimeMonitor } from "./runtime-monitor";
import { createServices } from "./services";
import { SlowCallLog } from "./slow-calls";
import type { StandbyGuard } from "./standby/guard";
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
  readonly guard: Pick<StandbyGuard, "isClosed" | "ownTokenFile">;
  /** The REST API, for in-process calls. */
  readonly rest: RestApi;
  /**
   * Stops accepting connections, waits for running unary calls, ends all streams, and closes the member. Takes about 10
   * s at most.
   */
  stop(): Promise<void>;
}

/** The members whose client ports are open. In managed mode, a process runs one member after another. */
const serving = new WeakSet<Member>();

/** Opens the metrics port as soon as the member exists, as etcd does. It reports readiness only once clients are served. */
export function openMetricsPort(parts: HttpApiBasics, ports: ServerPorts): void {
  const basics = httpApiBasics(parts);
  const notOpen = () =>
    ports.applyFile?.isPendingFor(parts.member) === true
      ? publicText`--apply-file has not been applied yet; see the log for the reason`
      : publicText`the client ports are not open yet`;
  const notServing = () => (serving.has(parts.member) ? basics.health.notServing?.() : notOpen());
  const health = { ...basics.health, notServing };
  ports.metrics?.open({ http: createClientHttpServer({ ...basics, health, metricsOnly: true }) });
}

interface ClientApiParts extends HttpApiBasics {
  readonly ends: ServerEnds;
  readonly lock: DirectoryLock;
  readonly ports: ServerPorts;
  /** Durations of the requests that read or write keys, through all APIs, in seconds. */
  readonly latency: Histogram;
  readonly measures: Measures;
  /** Resolves when the member has published itself to the cluster. Undefined if it already has. */
  readonly becomesReady: Promise<void> | undefined;
  /** Whether this process has founded the cluster. */
  readonly isFounder: boolean;
}

export async function openClientApis(parts: ClientApiParts): Promise<Server> {
  const { options, log, member, metrics, ports, ends } = parts;
  const audit = createAuditLog(parts);
  auditSteps(member.managed, audit);
  const { auth, services, methods, health, access, logins, standby, guard } = createServices(
    member,
    options,
    ports,
    log,
    audit,
  );
  const tokenKeys = new WeakMap<JwtOptions, Promise<string>>();
  void compareSharedSettings(member, parts.measures.settings, () =>
    ports.jwt
      ? tokenKeys.getOrInsertComputed(ports.jwt.value, (key) => tokenKeyOf(key, hex16(member.clusterId)))
      : "simple",
  );
  void watchOldKeys(member, options);
  warnOfReusedNames(member, log);
  await standby.begin(() => ends.progressed?.());
  if (access.isRequired)
    await new RequiredAuthentication(member, services.setup, log).enabled(() => ends.progressed?.());
  const reconcilers = startReconcilers({ ...parts, service: services.setup });
  for (const reconciler of reconcilers) await reconciler.allowsClients(() => ends.progressed?.());
  ports.applyFile?.release(member);
  await refuseServingWithRootPassword(options, member, parts.becomesReady);
  void standby.run();
  // A standby writes its token at the first use, and the operator needs it before that.
  guard.adminToken();
  const exposure = exposureOf(
    options,
    access.enabled || guard.isClosed,
    deploymentOf(parts.measures.settings),
  );
  if (exposure !== undefined) log.warn("this member is not protected from other machines", exposure);

  const meter = createMeter(parts, access);
  countClientErrors(metrics, ports, meter.sampler);
  const tracer = await startTracing(parts, meter);
  const measured = rpcMeter(metrics.grpc, meter);
  const observer = tracer?.observing(measured) ?? measured;
  const standbyAdminOf = (token: string) => (guard.admits(token) ? logins.root : undefined);
  const admission = new Admission({ ...memberView(member, access, audit), standbyAdminOf }, observer);
  const shared = { ...parts, fatal: ends.fatal, admission };
  const { grpc, gateway } = createRpcApis({
    ...shared,
    methods: withConfirmation(methods, admission),
    observer,
  });
  const monitor = new RuntimeMonitor();
  const { http, rest, pages, backups } = createHttpApis({
    ...shared,
    services,
    logins,
    auth,
    audit,
    gateway,
    meter,
    tracer: tracer?.http,
    activity: {
      sampler: meter.sampler,
      watchStreams: () => services.watch.streams,
      grpcConnections: () => grpc.connections(),
      connections: () => openConnections(ports),
      takeStallMs: () => monitor.takeStallMs(),
    },
    guard,
    guardedDestinations: () => guardedDestinations(options, ports.applyFile?.onDisk),
    setupSettled: Promise.all(reconcilers.map((reconciler) => reconciler.settled())),
    passwordFiles: ports.applyFile?.passwordFiles,
  });

  let isStopping = false;
  if (parts.becomesReady === undefined) await publishBoundUrls(parts);
  else void publishWhenReady(parts, () => health.setServing(!isStopping));
  health.setServing(member.hasData && member.fence.reason === undefined);
  member.fence.onRaise(() => health.setServing(false));
  ports.client.open(servesOnlyGrpc(options) ? { grpc } : { grpc, http });
  ports.http?.open({ http: options.hasPasswordListeners ? forPasswordListener(http) : http });
  serving.add(member);
  sampleClients(metrics, ports, { grpc, gateway }, services);
  const stopMonitor = monitor.start(member, metrics, options.heartbeatIntervalMs);
  return {
    member,
    name: ownName(member),
    clientUrls: ports.client.urls,
    consoleUrls: (ports.http ?? ports.client).urls,
    guard,
    rest,
    async stop() {
      isStopping = true;
      ports.stopAccepting();
      health.setServing(false);
      pages.stop();
      stopMonitor();
      const grace = new Promise<void>((resolve) => void systemClock.after(stopGraceMs, resolve));
      await Promise.all([
        grpc.stop(stopGraceMs),
        Promise.race([Promise.all([gateway?.stop(), rest.stop()]), grace]),
      ]);
      audit.flush();
      const exported = tracer?.stop();
      await backups.stop();
      await member.stop();
      await ports.close();
      parts.lock.release();
      await exported;
    },
  };
}

function createAuditLog({ log, member, ends }: ClientApiParts): AuditLog {
  member.conditions.add(() => ends.auditOutput && auditCondition(ends.auditOutput));
  return new AuditLog({
    clock: systemClock,
    log,
    output: ends.auditOutput,
    memberName: () => ownName(member),
    isRoot: (user) => member.state.auth.refusalOfRoot({ user }) === undefined,
  });
}

function createMeter({ options, log, member, latency }: ClientApiParts, access: Access): MeterParts {
  const slowMs = Math.min(slowRequestMs, options.warningUnaryRequestMs);
  return {
    sampler: new Sampler({ member: hex16(member.id), slowMs, clock: systemClock }),
    latency,
    slowCalls: new SlowCallLog(options.warningUnaryRequestMs, log),
    needsLogin: () => access.enabled,
  };
}

/** Loads the code of distributed tracing only if it is enabled. */
async function startTracing(
  { options, log, member, metrics }: ClientApiParts,
  meter: MeterParts,
): Promise<Tracer | undefined> {
  if (options.tracing === undefined) return undefined;
  const { createTracer } = await import("../tracing/create");
  return createTracer(options.tracing, {
    memberName: ownName(member),
    log,
    catalogue: metrics.catalogue,
    isStranger: (call) => isStranger(meter, call),
  });
}

function memberView(member: Member, access: Access, audit: AuditLog): MemberView {
  return {
    leaderKnown: () => member.keepsUp,
    hasData: () => member.hasData && (access.enabled || !access.isRequired),
    isFenced: () => member.fence.reason !== undefined,
    isLearner: () => member.view.isLearner,
    awaitCurrentState: (withoutQuorum) => awaitCurrentState(member, withoutQuorum),
    callers: access,
    denied: (method, call, error, request) => audit.record(call, { ...rpcEvent(method, request), error }),
    refusal: access.refusal.bind(access),
  };
}

/** If the system chose a free port, replaces the advertised URLs by the real ones. */
async function publishBoundUrls({ options, member, ports }: ClientApiParts): Promise<void> {
  if (!options.listenClientEndpoints.some(({ port }) => port === 0)) return;
  await member.publish(
    options.advertiseClientUrls.map((url, position) => ports.client.urls[position] ?? url),
  );
}

async function publishWhenReady(parts: ClientApiParts, onReady: () => void): Promise<void> {
  const { log, member } = parts;
  try {
    await parts.becomesReady;
    onReady();
    await publishBoundUrls(parts);
    log.info("published this member's attributes to the cluster");
  } catch (error) {
    if (!member.stopping) log.warn("this member could not publish its client URLs", { error: String(error) });
  }
}
