/**
 * Reads the bootstrap flags, which tell a new member to found a cluster or to join one. As in etcd, a member that
 * already has data ignores these flags. So errors are collected instead of thrown, and are reported only if the member
 * has no data.
 */
import { type Endpoint, type InitialMember, isUnspecified, type ServerOptions } from "./server-options";
import { withoutRepetition } from "./endpoint";
import { isSecure } from "../client/server-address";
import type { ClientTls } from "../client/tls";
import { ClientTlsSettings } from "./client-tls";
import type { FlagValues, Refuse } from "./flags";
import { BadUsage, type Settings } from "./settings";

/** Remembers the first error in the bootstrap flags, such as --initial-cluster and --join. */
export class BootstrapProblems {
  first: string | undefined;

  /** Returns the result of `read`, or `otherwise` if it throws {@link BadUsage}. */
  attempt<Value>(read: () => Value, otherwise: Value): Value {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof BadUsage)) throw error;
      this.first ??= error.message;
      return otherwise;
    }
  }
}

type BootstrapSettings = Pick<
  ServerOptions,
  "initialAdvertisePeerUrls" | "initialCluster" | "joinEndpoints" | "joinAsLearner" | "discoverySrv"
>;

/**
 * Reads the bootstrap flags. An invalid flag is recorded in `problems` and replaced by a default. For example, an
 * invalid --initial-cluster gives a cluster of only this member.
 */
export function readBootstrapFlags(
  settings: Settings,
  values: FlagValues,
  listenPeer: readonly Endpoint[],
  refuse: Refuse,
  problems: BootstrapProblems,
): BootstrapSettings {
  const advertised = problems.attempt(
    () => advertisedPeerUrls(settings, values, listenPeer, refuse),
    [defaultPeerUrl],
  );
  const alone = [{ name: values.name, peerUrls: advertised }];
  const initialCluster = problems.attempt(() => ownCluster(settings, values, advertised, refuse), alone);
  problems.attempt(() => refuseJoinOfFounder(settings, values, refuse), undefined);
  const discoverySrv = problems.attempt(() => discovery(settings, values, refuse), undefined);
  return {
    initialAdvertisePeerUrls: advertised,
    initialCluster,
    joinEndpoints: withoutRepetition(values.join),
    joinAsLearner: values["join-as-learner"],
    discoverySrv,
  };
}

const defaultPeerUrl = "http://localhost:2380";

/**
 * The peer URLs that this member advertises. The default is the same as in etcd, because member and cluster ids are
 * derived from these URLs and should match etcd's.
 */
function advertisedPeerUrls(
  settings: Settings,
  values: FlagValues,
  listenPeer: readonly Endpoint[],
  refuse: Refuse,
): readonly string[] {
  const flag = "initial-advertise-peer-urls";
  // `given` is undefined if the flag is absent or its value could not be parsed.
  const given = values[flag] as FlagValues[typeof flag] | undefined;
  if (given !== undefined) return withoutRepetition(given).map(({ url }) => url);
  if (!settings.byFlag.has("listen-peer-urls")) return listenPeer.map(({ url }) => url);
  const undialable = listenPeer.find((endpoint) => isUnspecified(endpoint) || endpoint.port === 0);
  if (undialable === undefined) return listenPeer.map(({ url }) => url);
  const several =
    values.join.length > 0 || values["discovery-srv"] !== "" || (values["initial-cluster"]?.length ?? 1) > 1;
  if (several) {
    refuse(flag, `is required because other members cannot connect to the listen address ${undialable.url}`);
  }
  // This is a single-member cluster, so nobody dials this URL. MemberUpdate can change it before others join.
  return [defaultPeerUrl];
}

/** Returns the members of a new cluster. --initial-cluster must list this member with its advertised peer URLs. */
function ownCluster(
  settings: Settings,
  values: FlagValues,
  advertisePeer: readonly string[],
  refuse: Refuse,
): readonly InitialMember[] {
  const setting = settings.byFlag.get("initial-cluster");
  const members = values["initial-cluster"];
  // `members` is undefined if the flag is absent or its value could not be parsed.
  if (setting === undefined || members === undefined) return [{ name: values.name, peerUrls: advertisePeer }];
  const own = members.find(({ name }) => name === values.name);
  if (own === undefined) {
    refuse(
      "initial-cluster",
      `this member's name, "${values.name}", is not in the list; add it, or set --name to one of ` +
        members.map(({ name }) => name).join(", "),
    );
  }
  const ownerByUrl = new Map<string, string>();
  for (const { name, peerUrls } of members) {
    for (const url of peerUrls) {
      const owner = ownerByUrl.get(url);
      if (owner !== undefined) {
        refuse(
          "initial-cluster",
          owner === name
            ? `the URL ${url} is listed twice`
            : `"${owner}" and "${name}" both use ${url}; peer URLs must be unique`,
        );
      }
      ownerByUrl.set(url, name);
    }
  }
  const differing = [...new Set(own.peerUrls).symmetricDifference(new Set(advertisePeer))];
  if (differing.length > 0) {
    refuse(
      "initial-cluster",
      `the URLs of "${values.name}" differ from --initial-advertise-peer-urls (mismatched: ` +
        `${differing.join(", ")}); the two lists must match`,
    );
  }
  return members;
}

/** Throws when flags ask both to join a running cluster and to found a new one. */
function refuseJoinOfFounder(settings: Settings, values: FlagValues, refuse: Refuse): void {
  if (values.join.length === 0) {
    for (const name of ["join-as-learner", "join-user", "join-password-file"] as const) {
      if (values[name]) refuse(name, "requires --join");
    }
    for (const name of ["cacert", "cert", "key", "insecure-skip-tls-verify"] as const) {
      if (!values[name]) continue;
      refuse(name, "requires --join; to set this member's certificate, use --cert-file");
    }
    return;
  }
  if (settings.byFlag.has("initial-cluster")) {
    refuse("join", "gets the member list from the running cluster; remove --initial-cluster");
  }
  if (values["force-new-cluster"]) refuse("join", "cannot be combined with --force-new-cluster");
}

/** The TLS settings for --join. They come from flags such as --cacert, or else from etcdctl's environment variables. */
export function readJoinTls(
  values: FlagValues,
  environment: Readonly<Record<string, string | undefined>>,
  refuse: Refuse,
  warnings: string[],
): ClientTls {
  const flags = {
    // KEELSON_CERTS_DIR is the server's own setting here, and has been applied already.
    certsDir: "",
    cacert: values.cacert || undefined,
    cert: values.cert || undefined,
    key: values.key || undefined,
    insecureSkipTlsVerify: values["insecure-skip-tls-verify"] || undefined,
    // A secret that is exported for commands is not a setting of the server.
    clusterSecretFile: "",
  };
  const urls = values.join.map(({ url }) => url);
  // --certs-dir sets --cacert, also if only peers use TLS.
  const asksForTls =
    flags.cert ?? flags.key ?? flags.insecureSkipTlsVerify ?? (!values["certs-dir"] && flags.cacert);
  if (asksForTls && urls.length > 0 && !urls.some(isSecure))
    refuse(
      "join",
      "has no https URL, so it would connect without TLS; use https, or remove --cacert, --cert, --key and --insecure-skip-tls-verify",
    );
  return new ClientTlsSettings(flags, environment).for(urls, (line) => warnings.push(line));
}

/** The credentials for --join, from the --join-* flags or else from etcdctl's environment variables. */
export function readJoinLogin(
  values: FlagValues,
  environment: Readonly<Record<string, string | undefined>>,
  refuse: Refuse,
): ServerOptions["joinLogin"] {
  // A password in a flag would be visible in the log, in the console and in `ps`, so "name:password" is refused.
  if (values["join-user"].includes(":"))
    refuse("join-user", "must be a username only; specify the password with --join-password-file");
  if (values.join.length === 0) return undefined;
  const passwordFile = values["join-password-file"] || undefined;
  const [user = "", ...rest] = (values["join-user"] || (environment["ETCDCTL_USER"] ?? "")).split(":");
  if (user === "" && passwordFile !== undefined) refuse("join-password-file", "requires --join-user");
  const password = rest.length > 0 ? rest.join(":") : environment["ETCDCTL_PASSWORD"];
  return user === "" ? undefined : { user, password, passwordFile };
}

/** The settings for DNS discovery. Throws when the members are also listed in another flag. */
function discovery(settings: Settings, values: FlagValues, refuse: Refuse): ServerOptions["discoverySrv"] {
  const domain = values["discovery-srv"];
  if (domain === "") return undefined;
  for (const other of ["initial-cluster", "join"] as const) {
    if (settings.byFlag.get(other)?.text)
      refuse("discovery-srv", `cannot be combined with --${other}; remove one of them`);
  }
  return { domain, name: values["discovery-srv-name"] };
}
