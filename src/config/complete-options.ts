/**
 * Turns settings into the complete options of a member, and checks them against each other. The first refusal is the one
 * that the user sees, so the order of the calls matters.
 */
import { hostname } from "node:os";
import { readBackupSettings } from "./backup-settings";
import { BootstrapProblems, readBootstrapFlags, readJoinLogin, readJoinTls } from "./bootstrap-flags";
import { withCertsDir } from "./certs-dir-flags";
import { effectiveFlagsOf } from "./effective-flags";
import { readEncryptionSettings } from "./encryption-settings";
import { priorityOf } from "./leader-priority";
import { withManagedDefaults } from "./managed-flags";
import { reportMissingFeatures } from "./missing-features";
import { parseFlags } from "./parsed-flags";
import {
  advertisedClientUrlsOf,
  listenersOf,
  peerLocalAddressOf,
  refuseSharedPorts,
} from "./rules/addresses";
import {
  certificatesNameUsers,
  httpAllowListOf,
  keepaliveIntervalMsOf,
  refusePasswordsWithoutHttpListener,
  restRequestsPerSecondOf,
} from "./rules/client-access";
import { dataDirectoryOf, refuseIgnoredDataDirectory, storedMemberOf } from "./rules/data-directory";
import { refusePrioritiesWithoutName, refuseShortElectionTimeout } from "./rules/elections";
import { logRotationOf, warnOfUnusedAuditRotation } from "./rules/log-files";
import { refuseOpenStandbyPeers } from "./rules/standby-peers";
import { autoCompactionOf, quotaBytesOf, quotaCompactionKeepMsOf, warnOfUnsyncedLog } from "./rules/storage";
import { checkSecureFlags } from "./secure-flags";
import type { ManagedOptions, ServerOptions } from "./server-options";
import { isAbsent, type Settings } from "./settings";
import { readStandbySettings } from "./standby-settings";
import { nameOfHost } from "./stored-member";
import { readTls } from "./tls-settings";
import { readTracingSettings } from "./tracing-settings";
import { rootPasswordVariableIn } from "./variables";

/**
 * Builds the options. Adds warnings to `warnings`. Throws `BadUsage` for settings that cannot be used.
 * `environment` is used only to look up the variables of etcdctl and OpenTelemetry.
 */
export function buildOptions(
  given: Settings,
  warnings: string[],
  environment: Readonly<Record<string, string | undefined>>,
  hostName = hostname(),
): ServerOptions {
  const { settings, managed, dataDirectory } = withDerivedSettings(withoutAbsent(given), hostName, warnings);
  const problems = new BootstrapProblems();
  reportMissingFeatures(settings, problems, warnings);
  const flags = parseFlags(settings, problems, warnings);
  const { values, shown, refuse } = flags;
  const featureGates = values["feature-gates"];
  const listeners = listenersOf(values);

  checkSecureFlags(values, refuse);
  refuseShortElectionTimeout(flags);
  refusePasswordsWithoutHttpListener(flags);
  refuseSharedPorts(listeners, flags);
  const bootstrap = readBootstrapFlags(settings, values, listeners.peer, refuse, problems);
  const joinTls = problems.attempt(() => readJoinTls(values, environment, refuse, warnings), {});
  problems.attempt(() => refuseIgnoredDataDirectory(settings), undefined);
  refusePrioritiesWithoutName(flags);
  warnings.push(...featureGates.warnings);
  warnOfUnsyncedLog(flags, warnings);
  const tls = readTls([...listeners.client, ...listeners.http], listeners.metrics, listeners.peer, {
    ...flags,
    dataDirectory,
    warnings,
  });
  warnOfUnusedAuditRotation(flags, warnings);
  const advertiseClientUrls = advertisedClientUrlsOf(listeners.client, flags);

  const options = {
    name: values.name,
    nameGiven: settings.byFlag.has("name"),
    dataDirectory,
    walDirectory: values["wal-dir"] || undefined,
    listenClientEndpoints: listeners.client,
    listenClientHttpEndpoints: listeners.http,
    listenMetricsEndpoints: listeners.metrics,
    listenPeerEndpoints: listeners.peer,
    advertiseClientUrls,
    ...tls,
    peerLocalAddress: featureGates.SetMemberLocalAddr
      ? peerLocalAddressOf(bootstrap.initialAdvertisePeerUrls, warnings)
      : undefined,
    managed,
    ...bootstrap,
    joinTls,
    joinLogin: readJoinLogin(values, environment, refuse),
    bootstrapProblem: problems.first,
    initialClusterToken: values["initial-cluster-token"],
    initialClusterState: values["initial-cluster-state"],
    forceNewCluster: values["force-new-cluster"],
    clusterReadyTimeoutMs: values["wait-cluster-ready-timeout"],
    strictReconfigurationCheck: values["strict-reconfig-check"],
    preVote: values["pre-vote"],
    leaderPriority: priorityOf(values["leader-priority"], values.name),
    heldLevel: values["hold-feature-level"],
    learnersMax: values["max-learners"],
    heartbeatIntervalMs: values["heartbeat-interval"],
    electionTimeoutMs: values["election-timeout"],
    snapshotEntries: values["snapshot-count"],
    snapshotCatchupEntries: values["snapshot-catchup-entries"],
    quotaBytes: quotaBytesOf(values),
    compression: values.compression,
    quotaCompactionKeepMs: quotaCompactionKeepMsOf(values),
    ...readBackupSettings(flags, environment, warnings),
    standby: readStandbySettings(values, refuse, warnings),
    txnOpsMax: values["max-txn-ops"],
    requestBytesMax: values["max-request-bytes"],
    backendBatchIntervalMs: values["backend-batch-interval"],
    unsafeNoFsync: values["unsafe-no-fsync"],
    autoCompaction: autoCompactionOf(flags),
    compactionBatchRevisions: values["compaction-batch-limit"],
    compactionPauseMs: values["compaction-sleep-interval"],
    concurrentStreamsMax: values["max-concurrent-streams"],
    keepaliveMinimumIntervalMs: values["grpc-keepalive-min-time"],
    keepaliveIntervalMs: keepaliveIntervalMsOf(values),
    keepaliveTimeoutMs: values["grpc-keepalive-timeout"],
    fairScheduling: values["fair-scheduling"],
    gatewayEnabled: values["enable-grpc-gateway"],
    corsOrigins: httpAllowListOf(values.cors),
    hostWhitelist: httpAllowListOf(values["host-whitelist"]),
    encryption: readEncryptionSettings(values, refuse),
    applyFile: values["apply-file"] || undefined,
    adminTokenFile: values["admin-token-file"] || undefined,
    rootPasswordVariable: rootPasswordVariableIn(environment),
    auditLog: values["audit-log"] || "default",
    auditLogRotation: values["audit-log-rotation-config-json"],
    namesUsers: certificatesNameUsers(values),
    hasPasswordListeners: !values["http-client-cert-auth"],
    jwt: values["auth-token"],
    tokenTtlMs: 1_000 * values["auth-token-ttl"],
    bcryptCost: values["bcrypt-cost"],
    restRequestsPerSecond: restRequestsPerSecondOf(flags),
    watchProgressNotifyIntervalMs: values["watch-progress-notify-interval"],
    leaseCheckpoint: featureGates.LeaseCheckpoint,
    initialCorruptCheck: featureGates.InitialCorruptCheck,
    corruptCheckIntervalMs: values["corrupt-check-time"],
    compactHashCheckIntervalMs: featureGates.CompactHashCheck ? values["compact-hash-check-time"] : 0,
    warningApplyMs: values["warning-apply-duration"],
    warningUnaryRequestMs: values["warning-unary-request-duration"],
    logLevel: values["log-level"],
    logFormat: values["log-format"],
    logOutputs: values["log-outputs"],
    logRotation: logRotationOf(flags),
    metrics: values.metrics,
    tracing: readTracingSettings(values, environment, shown, warnings),
  };
  refuseOpenStandbyPeers(options, flags);
  return {
    ...options,
    effectiveFlags: effectiveFlagsOf(flags, options),
    settingOrigins: Object.fromEntries(Array.from(settings.byFlag, ([name, { shownAs }]) => [name, shownAs])),
  };
}

/** Removes the empty settings of those flags for which an empty value means "not set". */
function withoutAbsent(settings: Settings): Settings {
  const byFlag = new Map([...settings.byFlag].filter(([name, setting]) => !isAbsent(name, setting)));
  return { ...settings, byFlag };
}

/** Adds the settings that follow from `--certs-dir` and `--peers`. Both need the name that is stored in the data directory. */
function withDerivedSettings(
  given: Settings,
  hostName: string,
  warnings: string[],
): {
  readonly settings: Settings;
  readonly managed: ManagedOptions | undefined;
  readonly dataDirectory: string;
} {
  const dataDirectory = dataDirectoryOf(given, hostName);
  const stored = storedMemberOf(given, dataDirectory, hostName);
  const withCertificates = withCertsDir(given, stored?.name ?? nameOfHost(hostName));
  return { ...withManagedDefaults(withCertificates, { hostName, stored }, warnings), dataDirectory };
}
