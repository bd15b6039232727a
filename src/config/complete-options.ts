/** Turns settings into the complete options of a member, and checks them against each other. */
import { isIP } from "node:net";
import { hostname } from "node:os";
import { quotaBytesDefault } from "../base/limits";
import { readBackupSettings } from "./backup-settings";
import { BootstrapProblems, readBootstrapFlags, readJoinLogin, readJoinTls } from "./bootstrap-flags";
import { withCertsDir } from "./certs-dir-flags";
import { formatDurationMs } from "../base/text/duration";
import { isLoopbackHost, isUnspecifiedHost } from "../base/net/loopback";
import { withoutRepetition } from "./endpoint";
import { readEncryptionSettings } from "./encryption-settings";
import { shown as shownText } from "./secret-settings";
import { type Endpoint, isUnspecified, type ServerOptions } from "./server-options";
import {
  asksForMore,
  autoCompaction,
  flagNames,
  flagOf,
  type FlagName,
  type FlagValues,
  isBootstrapFlag,
  logStreams,
  type Refuse,
} from "./flags";
import { priorityOf } from "./leader-priority";
import { isLocalCluster, withManagedDefaults } from "./managed-flags";
import { checkSecureFlags } from "./secure-flags";
import { BadUsage, inPlace, isAbsent, parseSetting, type Setting, type Settings } from "./settings";
import { managedDataDirectory, nameOfHost, noteIn, storedMember } from "./stored-member";
import { readTls } from "./tls-settings";
import { readStandbySettings } from "./standby-settings";
import { readTracingSettings } from "./tracing-settings";

/** Returns a warning when the flag has no effect. Throws when the setting asks for a missing feature. */
function missingFeature(name: FlagName, setting: Setting): string[] {
  const { status } = flagOf(name);
  if (status.kind === "implemented" || setting.text === "") return [];
  parseSetting(name, setting);
  if (status.kind === "ignored") return [`${setting.shownAs} has no effect: ${status.reason}`];
  if (asksForMore(flagOf(name), setting.text)) throw new BadUsage(`${setting.shownAs}: ${status.reason}`);
  return [];
}

/** Throws if one of the settings asks for an unsupported feature. */
export function refuseMissingFeatures(settings: Settings): void {
  for (const [name, setting] of settings.byFlag) if (!isBootstrapFlag(name)) missingFeature(name, setting);
}

/** Removes the empty settings of those flags for which an empty value means "not set". */
function withoutAbsent({ byFlag, warnings }: Settings): Settings {
  return { byFlag: new Map([...byFlag].filter(([name, setting]) => !isAbsent(name, setting))), warnings };
}

/** The parsed value of each flag: its setting, or else the default. */
function typedValues(settings: Settings, problems: BootstrapProblems, warnings: string[]): FlagValues {
  const values: Partial<Record<FlagName, unknown>> = {};
  for (const name of flagNames) {
    const setting = settings.byFlag.get(name);
    const { fallback, type } = flagOf(name);
    const ofDefault = fallback === undefined ? undefined : type.parse(fallback);
    const read = (one: Setting): unknown => parseSetting(name, one, warnings);
    if (setting === undefined) values[name] = ofDefault;
    else if (isBootstrapFlag(name)) values[name] = problems.attempt(() => read(setting), ofDefault);
    else values[name] = read(setting);
  }
  // These files may be created while the member runs, so a hidden value may still be a path. Their readers hide it.
  for (const name of ["s3-credentials-file", "restore-identity-file"] as const)
    values[name] = settings.byFlag.get(name)?.hiddenText ?? values[name];
  return values as FlagValues;
}

/**
 * Builds the options. Adds warnings to `warnings`. Throws {@link BadUsage} for settings that cannot be used.
 * `environment` is used only to look up the variables of etcdctl and OpenTelemetry.
 */
export function buildOptions(
  given: Settings,
  warnings: string[],
  environment: Readonly<Record<string, string | undefined>>,
  hostName = hostname(),
): ServerOptions {
  const present = withoutAbsent(given);
  const textOf = (name: FlagName): string => present.byFlag.get(name)?.text ?? "";
  const dataDirectory =
    textOf("data-dir") ||
    (textOf("peers")
      ? managedDataDirectory(textOf("name"), hostName, isLocalCluster(present))
      : `${textOf("name") || "default"}.keelson`);
  const stored =
    textOf("peers") && !textOf("name") ? storedMember(noteIn(dataDirectory), hostName) : undefined;
  const { settings, managed } = withManagedDefaults(
    withCertsDir(present, stored?.name ?? nameOfHost(hostName)),
    { hostName, stored },
    warnings,
  );
  const problems = new BootstrapProblems();
  for (const [name, setting] of settings.byFlag) {
    const look = (): string[] => missingFeature(name, setting);
    warnings.push(...(isBootstrapFlag(name) ? problems.attempt(look, []) : look()));
  }
  const values = typedValues(settings, problems, warnings);
  const shown = (name: FlagName): string => settings.byFlag.get(name)?.shownAs ?? `--${name}`;
  const refuse = (name: FlagName, problem: string): never => {
    throw new BadUsage(`${shown(name)}: ${problem}`);
  };

  checkSecureFlags(values, refuse);

  const heartbeatIntervalMs = values["heartbeat-interval"];
  const electionTimeoutMs = values["election-timeout"];
  if (electionTimeoutMs < 5 * heartbeatIntervalMs) {
    const name = settings.byFlag.has("election-timeout") ? "election-timeout" : "heartbeat-interval";
    refuse(
      name,
      `the election timeout (${electionTimeoutMs} ms) must be at least five times the heartbeat interval (${heartbeatIntervalMs} ms)`,
    );
  }

  const listenClient = withoutRepetition(values["listen-client-urls"]);
  const listenHttp = withoutRepetition(values["listen-client-http-urls"]);
  if (!values["http-client-cert-auth"] && listenHttp.length === 0) {
    refuse(
      "http-client-cert-auth",
      "requires a separate listener, such as --listen-client-http-urls https://0.0.0.0:2382",
    );
  }
  const listenMetrics = withoutRepetition(values["listen-metrics-urls"]);
  refuseSharedPorts(listenHttp, listenClient, shown("listen-client-http-urls"), shown("listen-client-urls"));
  refuseSharedPorts(
    listenMetrics,
    [...listenClient, ...listenHttp],
    shown("listen-metrics-urls"),
    "a client listener",
  );

  const listenPeer = withoutRepetition(values["listen-peer-urls"]);
  refuseSharedPorts(
    listenPeer,
    [...listenClient, ...listenHttp, ...listenMetrics],
    shown("listen-peer-urls"),
    "another listener",
  );
  const beginning = readBootstrapFlags(settings, values, listenPeer, refuse, problems);
  const joinTls = problems.attempt(() => readJoinTls(values, environment, warnings), {});

  if (typeof values["leader-priority"] !== "number" && !settings.byFlag.has("name"))
    refuse("leader-priority", "lists members by name, which requires --name or --peers");

  const retentionSetting = settings.byFlag.get("auto-compaction-retention");
  const featureGates = values["feature-gates"];
  warnings.push(...featureGates.warnings);
  if (values["unsafe-no-fsync"]) {
    warnings.push(
      `${shown("unsafe-no-fsync")}: the Raft log is not synced to disk; acknowledged writes can be lost`,
    );
  }

  const tls = readTls([...listenClient, ...listenHttp], listenMetrics, listenPeer, {
    values,
    dataDirectory,
    refuse,
    warnings,
  });
  const allowedNames = settings.byFlag.get("client-cert-allowed-cn");
  // etcd has this setting only in a block of its file, and ignores it without TLS.
  if (allowedNames?.text && !allowedNames.shownAs.startsWith("client-transport-security") && !tls.clientTls)
    refuse(
      "client-cert-allowed-cn",
      "requires client TLS; set --cert-file, --trusted-ca-file and an https URL",
    );
  if (
    settings.byFlag.has("audit-log-rotation-config-json") &&
    /^(?:off|stdout|stderr)$/.test(values["audit-log"])
  )
    warnings.push(`${shown("audit-log-rotation-config-json")} has no effect: the audit log is not a file`);
  const advertiseClientUrls = advertisedClientUrls(settings, values, listenClient, refuse);
  const urls = (endpoints: readonly Endpoint[]): string[] => endpoints.map(({ url }) => url);
  const lists: Lists = {
    "data-dir": [dataDirectory],
    "listen-client-urls": urls(listenClient),
    "listen-client-http-urls": urls(listenHttp),
    "listen-metrics-urls": urls(listenMetrics),
    "listen-peer-urls": urls(listenPeer),
    "advertise-client-urls": advertiseClientUrls,
    "initial-advertise-peer-urls": beginning.initialAdvertisePeerUrls,
    "initial-cluster": beginning.initialCluster.flatMap(({ name, peerUrls }) =>
      peerUrls.map((url) => `${name}=${url}`),
    ),
    join: urls(beginning.joinEndpoints),
    "log-outputs": values["log-outputs"],
  };

  return {
    name: values.name,
    nameGiven: settings.byFlag.has("name"),
    dataDirectory,
    walDirectory: values["wal-dir"] || undefined,
    listenClientEndpoints: listenClient,
    listenClientHttpEndpoints: listenHttp,
    listenMetricsEndpoints: listenMetrics,
    listenPeerEndpoints: listenPeer,
    advertiseClientUrls,
    ...tls,
    peerLocalAddress: featureGates.SetMemberLocalAddr
      ? memberAddress(beginning.initialAdvertisePeerUrls, warnings)
      : undefined,
    managed,
    ...beginning,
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
    heartbeatIntervalMs,
    electionTimeoutMs,
    snapshotEntries: values["snapshot-count"],
    snapshotCatchupEntries: values["snapshot-catchup-entries"],
    quotaBytes: quota(values["quota-backend-bytes"]),
    compression: values.compression,
    quotaCompactionKeepMs:
      values["quota-compaction-keep"] === "off" ? undefined : values["quota-compaction-keep"],
    ...readBackupSettings(values, environment, refuse, warnings),
    standby: readStandbySettings(values, refuse, warnings),
    txnOpsMax: values["max-txn-ops"],
    requestBytesMax: values["max-request-bytes"],
    backendBatchIntervalMs: values["backend-batch-interval"],
    unsafeNoFsync: values["unsafe-no-fsync"],
    autoCompaction: inPlace(retentionSetting?.shownAs ?? "--auto-compaction-retention", () =>
      autoCompaction(values["auto-compaction-mode"], values["auto-compaction-retention"]),
    ),
    compactionBatchRevisions: values["compaction-batch-limit"],
    compactionPauseMs: values["compaction-sleep-interval"],
    concurrentStreamsMax: values["max-concurrent-streams"],
    keepaliveMinimumIntervalMs: values["grpc-keepalive-min-time"],
    // As in etcd, a timeout of 0 turns the server's pings off.
    keepaliveIntervalMs: values["grpc-keepalive-timeout"] > 0 ? values["grpc-keepalive-interval"] : 0,
    keepaliveTimeoutMs: values["grpc-keepalive-timeout"],
    fairScheduling: values["fair-scheduling"],
    gatewayEnabled: values["enable-grpc-gateway"],
    corsOrigins: settings.byFlag.has("cors") ? anyWhenEmpty(values.cors) : undefined,
    hostWhitelist: settings.byFlag.has("host-whitelist") ? anyWhenEmpty(values["host-whitelist"]) : undefined,
    encryption: readEncryptionSettings(values, refuse),
    applyFile: values["apply-file"] || undefined,
    adminTokenFile: values["admin-token-file"] === "" ? undefined : values["admin-token-file"],
    auditLog: values["audit-log"] || "default",
    auditLogRotation: values["audit-log-rotation-config-json"],
    namesUsers: values["client-cert-auth"] || values.secure,
    hasPasswordListeners: !values["http-client-cert-auth"],
    jwt: values["auth-token"],
    tokenTtlMs: 1_000 * values["auth-token-ttl"],
    bcryptCost: values["bcrypt-cost"],
    restRequestsPerSecond: settings.byFlag.has("rest-requests-per-second")
      ? values["rest-requests-per-second"]
      : undefined,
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
    logRotation: rotation(values, refuse),
    metrics: values.metrics,
    tracing: readTracingSettings(values, environment, shown, warnings),
    effectiveFlags: effectiveFlags(settings, values, lists),
    settingOrigins: Object.fromEntries(Array.from(settings.byFlag, ([name, { shownAs }]) => [name, shownAs])),
  };
}

/** Computed flag values, such as URL lists, that `effectiveFlags` shows instead of the text that the user gave. */
type Lists = Readonly<Partial<Record<FlagName, readonly string[]>>>;

function refuseSharedPorts(
  some: readonly Endpoint[],
  others: readonly Endpoint[],
  shownAs: string,
  othersShownAs: string,
): void {
  const address = (url: string): string => url.replace(/^(http|unix)s/, "$1");
  for (const { url, port } of some) {
    if (port !== 0 && others.some((other) => address(other.url) === address(url))) {
      throw new BadUsage(`${shownAs}: ${url} is already used by ${othersShownAs}`);
    }
  }
}

/** The first IP address in this member's peer URLs that is neither loopback nor unspecified (0.0.0.0, ::). */
function memberAddress(peerUrls: readonly string[], warnings: string[]): string | undefined {
  const found = peerUrls
    .map((url) => /^https?:\/\/\[?([^\]/]*?)\]?:\d+$/.exec(url)?.[1] ?? "")
    .find((host) => isIP(host) !== 0 && !isLoopbackHost(host) && !isUnspecifiedHost(host));
  if (found === undefined) {
    warnings.push(
      `unable to set a member local address due to lack of suitable local addresses: ${peerUrls.join(", ")}`,
    );
  }
  return found;
}

/**
 * The client URLs to advertise. They default to the listen URLs. Throws if that default would advertise a wildcard
 * address such as 0.0.0.0.
 */
function advertisedClientUrls(
  settings: Settings,
  values: FlagValues,
  listenClient: readonly Endpoint[],
  refuse: Refuse,
): readonly string[] {
  if (settings.byFlag.has("advertise-client-urls")) {
    return withoutRepetition(values["advertise-client-urls"]).map(({ url }) => url);
  }
  const unspecified = listenClient.find(isUnspecified);
  if (unspecified !== undefined) {
    refuse(
      "advertise-client-urls",
      `is required because clients cannot connect to the listen address ${unspecified.url}`,
    );
  }
  return listenClient.map(({ url }) => url);
}

function rotation(values: FlagValues, refuse: Refuse): ServerOptions["logRotation"] {
  if (!values["enable-log-rotation"]) return undefined;
  const files = values["log-outputs"].filter((output) => !logStreams.has(output));
  if (files.length !== 1) refuse("enable-log-rotation", "requires exactly one file in --log-outputs");
  return values["log-rotation-config-json"];
}

function quota(bytes: number): number | undefined {
  if (bytes < 0) return undefined;
  return bytes === 0 ? quotaBytesDefault : bytes;
}

/** As in etcd, an empty list means the same as "*". */
function anyWhenEmpty(words: readonly string[]): readonly string[] {
  return words.length === 0 ? ["*"] : words;
}

/** The effective value of every implemented flag, formatted as on the command line. */
function effectiveFlags(settings: Settings, values: FlagValues, lists: Lists): Record<string, string> {
  const effective: Record<string, string> = {};
  for (const name of flagNames) {
    const { fallback, status, type } = flagOf(name);
    if (status.kind !== "implemented") continue;
    const value: unknown = values[name];
    let text = lists[name]?.join(",") ?? settings.byFlag.get(name)?.text ?? fallback;
    if (typeof value === "boolean") text = String(value);
    if (typeof value === "number") {
      text = type.placeholder.startsWith("duration") ? formatDurationMs(value) : String(value);
    }
    if (text !== undefined && text !== "") effective[name] = shownText(type.secrecy, text);
  }
  return effective;
}
