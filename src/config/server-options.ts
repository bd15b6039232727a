/**
 * The validated settings of a member, from flags, environment variables and the configuration file. Properties are
 * named after etcd's flags, without abbreviations and with the unit last, as in `heartbeatIntervalMs`.
 */
import { join } from "node:path";
import type { ClientTls } from "../client/tls";
import type { GivenSchedule } from "./backups/schedule";
import type { RestoreSource, S3Settings } from "../destination/options";
import { isLoopbackHost, isUnspecifiedHost } from "../base/net/loopback";
import type { MasterKeySources } from "../base/crypto/master-key-source";
import type { StandbySettings } from "./standby-settings";

/** An address where a listener binds, or that a member advertises, already parsed. */
export interface Endpoint {
  /** The URL as clients see it, for example "http://127.0.0.1:2379" or "unix:///run/keelson.sock". */
  readonly url: string;
  /**
   * unix and unixs (TLS) stand for a unix socket, which has a file instead of host and port; see
   * `socketPathOf`.
   */
  readonly scheme: "http" | "https" | "unix" | "unixs";
  /** Host name or IP address, without brackets. A unix socket gets "localhost", so that it counts as loopback. */
  readonly host: string;
  /** 0 means any free port. Undefined for a unix socket. */
  readonly port: number | undefined;
}

/**
 * True for 0.0.0.0 and ::, which mean "all addresses" to a listener but are useless
 * to clients on other machines.
 */
export function isUnspecified(endpoint: Endpoint): boolean {
  return isUnspecifiedHost(endpoint.host);
}

/** True when an endpoint uses TLS. */
export function hasTls({ scheme }: Endpoint): boolean {
  return scheme === "https" || scheme === "unixs";
}

/** True when a listener accepts connections without a client certificate. */
export function admitsAnyone(endpoint: Endpoint, tls: TlsSettings | undefined): boolean {
  return !hasTls(endpoint) || tls?.needsClientCertificate !== true;
}

/** True when only clients on this machine can connect. */
export function isLoopback({ host }: Pick<Endpoint, "host">): boolean {
  return isLoopbackHost(host);
}

export type TlsVersion = "TLSv1.2" | "TLSv1.3";

/**
 * TLS settings for either client traffic or peer traffic. They apply to listeners and to outgoing connections. The
 * files are in PEM format and may change while the server runs.
 */
export interface TlsSettings {
  /** The server's certificate with its chain, and its key. Undefined if the member issues its own (`--secure`). */
  readonly certFile: string | undefined;
  readonly keyFile: string | undefined;
  /** Set by `--secure`: the CAs of the cluster secret are trusted, and an issued certificate covers these hosts. */
  readonly secure?: { readonly hosts: readonly string[] };
  /** The validity period and hosts of a self-signed certificate. Undefined unless the server generates one. */
  readonly selfSigned: { readonly years: number; readonly hosts: readonly string[] } | undefined;
  /** The client certificate for connections that this server opens. Undefined: `certFile` and `keyFile` are used. */
  readonly outgoing: { readonly certFile: string; readonly keyFile: string } | undefined;
  /** Whether only clients with a certificate are let in. */
  readonly needsClientCertificate: boolean;
  /** The CAs that must have signed the other side's certificate. Undefined: servers are verified with the system's CAs. */
  readonly trustedCaFile: string | undefined;
  /** Revoked certificates, in PEM or DER form. */
  readonly crlFile: string | undefined;
  /** The other side's certificate must contain one of these common names or hosts. Empty lists allow any. */
  readonly allowedCommonNames: readonly string[];
  readonly allowedHosts: readonly string[];
  /** Whether a client's certificate must match the IP address from which the client connects. */
  readonly checksClientAddress: boolean;
  /** The cipher suites of TLS 1.2, in OpenSSL's names with colons between them. */
  readonly ciphers: string;
  readonly minVersion: TlsVersion;
  readonly maxVersion: TlsVersion;
}

/** The credentials for `--join`. A password file takes precedence over a password. */
export interface JoinLogin {
  readonly user: string;
  readonly password: string | undefined;
  readonly passwordFile: string | undefined;
}

/** TLS settings that a joining member uses to connect to the cluster. The files are in PEM format. */
export type JoinTls = Pick<ClientTls, "caFile" | "certFile" | "keyFile" | "insecureSkipVerify">;

/** One entry of --initial-cluster: the name and a peer URL of a member. */
export interface InitialMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** DNS names under which a new cluster finds its members, as in etcd. */
interface DiscoverySrv {
  readonly domain: string;
  /** Suffix of the service name, as in `_etcd-server-<name>._tcp.<domain>`. Empty for no suffix. */
  readonly name: string;
}

/** One item of --peers: a member's address, a DNS name with the addresses of all members, or an SRV name. */
export type PeerSource = { readonly scheme: "http" | "https"; readonly host: string } & (
  { readonly kind: "host" | "dns"; readonly port: number } | { readonly kind: "srv" }
);

export interface ManagedOptions {
  readonly peers: readonly PeerSource[];
  /** Used only when the cluster forms or becomes managed. Afterwards the size is replicated. */
  readonly clusterSize: number;
  readonly secretFile: string | undefined;
  /** Whether TLS and authentication are set up from the secret (`--secure`). */
  readonly isSecure: boolean;
  /** Whether the advertised URLs in the options are provisional, because their host is looked up at the start. */
  readonly findsPeerUrls: boolean;
  readonly findsClientUrls: boolean;
  /** The name that the member would have with an empty data directory. */
  readonly machineName: string;
  /** The URL that the cluster had for this member when it last ran, if its name comes from the data directory. */
  readonly storedPeerUrl: string | undefined;
}

/** Settings for the rotation of log files. A full file is renamed, and a new one is begun. */
export interface LogRotation {
  readonly maxSizeBytes: number;
  /** Renamed files older than this are deleted. 0 keeps them whatever their age. */
  readonly maxAgeMs: number;
  /** How many renamed files are kept. 0 means all. */
  readonly backupsMax: number;
  /** Whether the names of renamed files have local time instead of UTC. */
  readonly localTime: boolean;
  readonly compress: boolean;
}

export type LogLevel = "debug" | "info" | "warn" | "error" | "fatal";

/** Automatic compaction. Undefined in {@link ServerOptions} when it is off. */
export type AutoCompaction =
  | { readonly mode: "periodic"; readonly periodMs: number }
  | { readonly mode: "revision"; readonly retainedRevisions: number };

/** How tokens are signed (`--auth-token jwt,...`). */
export interface JwtFiles {
  /** The signing algorithm, such as RS256. */
  readonly method: string;
  readonly publicKeyFile: string | undefined;
  readonly privateKeyFile: string | undefined;
  readonly ttlMs: number;
}

export interface EncryptionSettings extends MasterKeySources {
  readonly rotationPeriodMs: number;
  readonly pollIntervalMs: number;
}

export interface TracingSettings {
  /** The collector as an http or unix URL. */
  readonly collectorUrl: string;
  readonly samplesPerMillion: number;
  /** The attributes that describe this process in every trace, such as `service.name`. */
  readonly resource: Readonly<Record<string, string>>;
}

/** All settings of `keelson server`, with defaults filled in. */
export interface ServerOptions {
  /** Undefined if no flag sets a backup schedule. The cluster then keeps its stored schedule. */
  readonly backupSchedule: GivenSchedule | "off" | undefined;
  /** An empty list turns backup encryption off. Undefined if no flag is given: the cluster keeps its recipients. */
  readonly backupRecipients: readonly string[] | undefined;
  readonly restoreIdentityFile: string | undefined;
  /** Has no effect on a member with data. */
  readonly restoreFrom: RestoreSource | undefined;
  readonly restoreFromFile: string | undefined;
  /** The destinations whose backups keep an empty cluster from forming. Undefined for those of the member's schedule. */
  readonly preventEmptyStart: readonly string[] | undefined;
  readonly s3: S3Settings;
  readonly standby?: StandbySettings | undefined;
  /** When the database nears its quota, history older than this is compacted. Undefined turns that off. */
  readonly quotaCompactionKeepMs: number | undefined;
  readonly compression: boolean;
  readonly name: string;
  /** False if the user set no name. In that case, a member that already has data keeps its stored name. */
  readonly nameGiven: boolean;
  /** The default is `<name>.keelson` in the working directory. */
  readonly dataDirectory: string;
  /** The directory of the Raft log. Undefined when the log is inside the data directory. */
  readonly walDirectory: string | undefined;

  readonly listenClientEndpoints: readonly Endpoint[];
  /** Listeners for HTTP/1.1 only. When there are any, the client endpoints serve only gRPC. */
  readonly listenClientHttpEndpoints: readonly Endpoint[];
  readonly listenMetricsEndpoints: readonly Endpoint[];
  readonly listenPeerEndpoints: readonly Endpoint[];
  readonly advertiseClientUrls: readonly string[];
  readonly initialAdvertisePeerUrls: readonly string[];

  /** TLS settings of the client listeners. Undefined when they have no TLS. */
  readonly clientTls: TlsSettings | undefined;
  /** Whether the common name of a client certificate is used as the user name (etcd's --client-cert-auth). */
  readonly namesUsers: boolean;
  /** Whether {@link listenClientHttpEndpoints} take passwords instead of certificates (--http-client-cert-auth=false). */
  readonly hasPasswordListeners: boolean;
  readonly peerTls: TlsSettings | undefined;

  /** The source address for connections to other members. If undefined, the system picks one. */
  readonly peerLocalAddress: string | undefined;

  /** Undefined without --peers. */
  readonly managed: ManagedOptions | undefined;
  readonly initialCluster: readonly InitialMember[];
  /** When set, {@link initialCluster} holds only this member, and the others are found through DNS. */
  readonly discoverySrv: DiscoverySrv | undefined;
  /**
   * The first error in the bootstrap flags, such as --initial-cluster. The error is fatal only if the member has no
   * data yet. {@link initialCluster} still lists the members that could be parsed, and always includes this member.
   */
  readonly bootstrapProblem: string | undefined;
  readonly initialClusterToken: string;
  readonly initialClusterState: "new" | "existing";
  /**
   * Client URLs of the cluster to join (--join). A member without data adds itself to that cluster. Empty if the member
   * founds a cluster or was added by an operator.
   */
  readonly joinEndpoints: readonly Endpoint[];
  /** TLS settings for connecting to {@link joinEndpoints}. Unset fields are taken from {@link clientTls}. */
  readonly joinTls: JoinTls;
  readonly joinLogin: JoinLogin | undefined;
  /** Only with {@link joinEndpoints}: the member stays a learner instead of becoming a voter. */
  readonly joinAsLearner: boolean;
  readonly forceNewCluster: boolean;
  /** Set under the name `etcd`: a forced recovery keeps the revision and the history, as etcd's does. */
  readonly keepsRevisions?: boolean;
  /** How long a starting member waits for a leader. After this time it serves clients anyway. */
  readonly clusterReadyTimeoutMs: number;
  readonly strictReconfigurationCheck: boolean;
  readonly preVote: boolean;
  readonly leaderPriority: number;
  /** Undefined unless the feature level is held. */
  readonly heldLevel: number | undefined;
  readonly learnersMax: number;

  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  /** The Raft log is compacted each time this many entries have been applied (--snapshot-count). */
  readonly snapshotEntries: number;
  /** How many entries before the compaction point stay in the Raft log, for followers that are behind. */
  readonly snapshotCatchupEntries: number;

  /**
   * Size of the database in bytes at which the NOSPACE alarm is raised. Undefined for no quota, which is what
   * a negative --quota-backend-bytes means.
   */
  readonly quotaBytes: number | undefined;
  readonly txnOpsMax: number;
  readonly requestBytesMax: number;
  /** The longest time between applying an entry and committing its changes to SQLite. */
  readonly backendBatchIntervalMs: number;
  /** Never syncs the log. For tests only, because acknowledged writes may be lost. */
  readonly unsafeNoFsync: boolean;

  readonly autoCompaction: AutoCompaction | undefined;
  /** How many revisions one step of a compaction removes. */
  readonly compactionBatchRevisions: number;
  /** The pause between two steps of a compaction. */
  readonly compactionPauseMs: number;

  readonly concurrentStreamsMax: number;
  /**
   * The shortest allowed time between two pings of a client. A client that pings more often is disconnected.
   */
  readonly keepaliveMinimumIntervalMs: number;
  /** After this idle time the server sends a ping. 0 for never. */
  readonly keepaliveIntervalMs: number;
  /** How long the server waits for the answer to its ping before it closes the connection. */
  readonly keepaliveTimeoutMs: number;
  readonly gatewayEnabled: boolean;
  readonly fairScheduling: boolean;
  /**
   * Origins from which web pages may call the HTTP API. "*" means any. If undefined, only the server's own pages may.
   */
  readonly corsOrigins: readonly string[] | undefined;
  /**
   * Host headers that are accepted on plain HTTP. "*" means any. If undefined, IP addresses and private host names are
   * accepted.
   */
  readonly hostWhitelist: readonly string[] | undefined;
  /**
   * The file that holds the admin token for the REST API. If undefined, only callers on this machine may use that API.
   */
  readonly adminTokenFile: string | undefined;
  /** The name of a variable such as ETCD_ROOT_PASSWORD, which is set but does not enable authentication. */
  readonly rootPasswordVariable: string | undefined;
  readonly encryption: EncryptionSettings;
  /** The setup that is applied before clients are served. */
  readonly applyFile: string | undefined;
  /** A file, or "default", "stdout", "stderr" or "off". */
  readonly auditLog: string;
  readonly auditLogRotation: LogRotation;
  /** The JWT settings. Undefined if logins use etcd's "simple" tokens. */
  readonly jwt: JwtFiles | undefined;
  /** How long a simple token lives after its last use. */
  readonly tokenTtlMs: number;
  readonly bcryptCost: number;
  /**
   * REST requests per second that one client address may make. 0 means no limit. If undefined, a default limit applies,
   * but only to clients on other machines.
   */
  readonly restRequestsPerSecond: number | undefined;

  readonly watchProgressNotifyIntervalMs: number;
  /** Whether the remaining TTL of long leases is replicated, so that a leader change does not reset it. */
  readonly leaseCheckpoint: boolean;

  /** Whether this member compares its data with the other members' before it serves clients. */
  readonly initialCorruptCheck: boolean;
  /** How often the leader compares the data of all members. 0 for never. */
  readonly corruptCheckIntervalMs: number;
  /** How often the hashes computed at compactions are compared. 0 for never. */
  readonly compactHashCheckIntervalMs: number;

  readonly warningApplyMs: number;
  readonly warningUnaryRequestMs: number;
  readonly logLevel: LogLevel;
  /** "auto" writes text to terminals and JSON elsewhere. */
  readonly logFormat: "json" | "console" | "auto";
  /**
   * "default" and "stderr" mean standard error, "stdout" standard output, and "systemd/journal" the journal.
   * Anything else is a file.
   */
  readonly logOutputs: readonly string[];
  /** Only set when exactly one of {@link logOutputs} is a file. */
  readonly logRotation: LogRotation | undefined;
  readonly metrics: "basic" | "extensive";
  /** Set if distributed tracing is enabled. */
  readonly tracing?: TracingSettings | undefined;

  /** The configuration file, and the command line with which it is read. */
  readonly configFile?: { readonly path: string; readonly argv: readonly string[] };
  /** Maps each flag name to its effective value. The server logs these at startup. */
  readonly effectiveFlags: Readonly<Record<string, string>>;
  /** Maps each flag name to the source of its value: a flag, an environment variable or a configuration file line. */
  readonly settingOrigins: Readonly<Record<string, string>>;
}

/** The file of the audit log. Undefined if it is off or goes to a stream. */
export function auditFileOf({ auditLog, dataDirectory }: ServerOptions): string | undefined {
  if (auditLog === "default") return join(dataDirectory, "audit", "audit.log");
  return ["off", "stdout", "stderr"].includes(auditLog) ? undefined : auditLog;
}
