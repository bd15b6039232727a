/** What a live migration will change, and what it will not copy. It is reported before anything is written. */
import { bytesOf, plural, shortened, written } from "../base/text/format";
import { isSecure } from "../client/server-address";
import { rootName } from "../state/auth/auth-table";
import type { TargetChoice } from "./choose-target";
import { freezesWeakly, type Store } from "./store";

type Topic =
  | "notCopied"
  | "source"
  | "notCompared"
  | "target"
  | "discards"
  | "space"
  | "requestLimit"
  | "quotas"
  | "freeze"
  | "tls"
  | "logins"
  | "rootPassword"
  | "revocations"
  | "setupFile"
  | "backups";

export type Report = { readonly [Name in Topic]?: string | undefined };
type Side = Awaited<ReturnType<typeof inspect>>;

const etcdQuotaBytesDefault = 2 * 1024 ** 3;

async function inspect(store: Store) {
  const { users } = await store.call("userList", {});
  const { roles } = await store.call("roleList", {});
  // etcd 3.4 has no AuthStatus RPC. Authentication requires a root user, so it is unknown only if there is one.
  const unreported = users.includes(rootName) ? undefined : false;
  return {
    users,
    hasAccounts: users.length + roles.length > 0,
    hasAuth: (await store.callIfKnown("authStatus", {}))?.enabled ?? unreported,
    keelson: await store.callIfKnown("moveIn", {}),
    status: await store.call("status", {}),
    tls: store.options.endpoints.some(isSecure) ? (store.options.tls ?? {}) : undefined,
  };
}

export async function reportOn(
  source: Store,
  store: Store,
  choice: TargetChoice,
  keyBytes: number,
  freezesSource: boolean,
): Promise<Report> {
  const [from, to] = [await inspect(source), await inspect(store)];
  from.hasAccounts ||= choice.earlier?.hasSourceUsers === true;
  const { hasSetupFile, backupDestinations, quotas } = to.keelson?.settings ?? {};
  return {
    notCopied: notCopied(from),
    target: choice.summary,
    space: space(from, to, keyBytes),
    quotas: quotas ? `the target keeps its ${plural(quotas, "quota")}` : undefined,
    source: await earlierFreeze(source, choice),
    freeze: freeze(from, freezesSource),
    tls: tls(from, to),
    logins: logins(from, to),
    rootPassword: rootPassword(from, to),
    setupFile:
      hasSetupFile && from.hasAccounts && !choice.isStandby
        ? "the users and roles from the target's --apply-file are replaced too; to get them back, run keelson apply with that file after the cut-over, which also sets the file's passwords"
        : undefined,
    backups: backupDestinations
      ? `the target keeps its schedule and its backups${choice.resets ? ", and starts a new series" : ""}; run keelson backup now after the cut-over`
      : undefined,
  };
}

/** A resumed migration expects its own freeze. A standby does not record whether a cut-over to it has frozen the source. */
async function earlierFreeze(
  source: Store,
  { earlier, isStandby }: TargetChoice,
): Promise<string | undefined> {
  if ((earlier?.isResumed && !isStandby) || !(await source.isFrozen())) return undefined;
  const unless = isStandby ? ", unless that was an unfinished cut-over to this standby" : "";
  return `frozen by an earlier migration, so it lacks all writes since that cut-over${unless}`;
}

function notCopied({ keelson, status }: Side): string {
  const always = "members, server flags, alarms and the remaining time of leases";
  if (keelson === undefined)
    return /^3\.[0-5]\./.test(status.version)
      ? `any keys of the v2 API, which Keelson does not serve; ${always}`
      : always;
  const { settings } = keelson;
  if (settings === undefined) return `all of Keelson's own settings, ${always}`;
  const kinds: readonly [count: number, one: string, many: string][] = [
    [settings.quotas, "quota", "quotas"],
    [settings.protectedPrefixes, "protected prefix", "protected prefixes"],
    [settings.issuers, "issuer", "issuers"],
    [settings.moments, "moment", "moments"],
    [settings.rollbacks, "pending rollback", "pending rollbacks"],
    [settings.backupDestinations, "backup destination", "backup destinations"],
    [Number(settings.hasLabel), "cluster label", "cluster label"],
  ];
  const present = kinds.filter(([count]) => count > 0).map((kind) => plural(...kind));
  return [...present, "stored idempotent results", "the times and writers of revisions", always].join(", ");
}

/** etcd does not compress its data, and reports its quota only from version 3.6 on. */
function space(from: Side, { status, keelson }: Side, keyBytes: number): string | undefined {
  const usedBytes = Math.max(Number(from.status.dbSizeInUse), keelson ? 0 : keyBytes);
  const quotaBytes = Number(status.dbSizeQuota) || (keelson ? 0 : etcdQuotaBytesDefault);
  if (quotaBytes <= 0 || usedBytes <= quotaBytes) return undefined;
  const [used, quota] = [usedBytes, quotaBytes].map((bytes) => written(bytesOf(bytes)));
  return `the source uses ${used}, which may not fit into the target's --quota-backend-bytes of ${quota}${status.dbSizeQuota ? "" : " by default"}`;
}

/** The checks already download a snapshot, so this must be shown before them. Keelson needs no such warning. */
export async function sourceSpaceWarning(source: Store): Promise<string | undefined> {
  const { dbSizeInUse, dbSizeQuota } = await source.call("status", {});
  const quotaBytes = (await source.quotaBytes(Number(dbSizeQuota))) ?? -1;
  const isHalfFull = quotaBytes > 0 && Number(dbSizeInUse) >= quotaBytes / 2;
  if (!isHalfFull || (await source.callIfKnown("moveIn", {})) !== undefined) return undefined;
  const [used, quota] = [Number(dbSizeInUse), quotaBytes].map((bytes) => written(bytesOf(bytes)));
  return (
    `the source uses ${used} of its quota of ${quota}. etcd cannot reuse space while this command downloads a snapshot, so a slow download ` +
    "can raise NOSPACE. Run the command near the source, or raise its --quota-backend-bytes, and do not defragment it meanwhile"
  );
}

function freeze({ status, hasAuth }: Side, freezesSource: boolean): string {
  if (!freezesSource)
    return "off, so the source keeps accepting writes after the cut-over, and the target does not get them";
  const effect = "the source rejects writes from the cut-over on";
  if (!freezesWeakly(status.version)) return effect;
  const access =
    ". While it is frozen, any client can list and change its users and roles, and so read all keys. Such changes are not " +
    "copied. Restarting its members restores the permission checks; review its users before you use it again";
  return `${effect}. On etcd ${status.version}, a NOSPACE alarm undoes that, so stop the source after the cut-over${hasAuth === false ? "" : access}`;
}

function tls({ tls: from }: Side, { tls: to }: Side): string {
  if (to === undefined)
    return from ? "the target does not use TLS; clients need http:// endpoints" : "not used";
  const caOf = ({ caFile, secrets }: typeof to) =>
    caFile ??
    (secrets ? "keelson credentials writes it to credentials/ca.crt" : "in the system's trust store");
  if (to.insecureSkipVerify) return "clients need the target's CA, which was not verified";
  if (from && caOf(from) === caOf(to)) return `the same CA verifies both clusters (${caOf(to)})`;
  const certificates = to.secrets ? "; keelson credentials --client NAME issues one" : "";
  return (
    `clients need ${from ? "" : "https:// endpoints and "}the target's CA (${caOf(to)}). ` +
    `A client certificate must be from a CA that the target trusts${certificates}`
  );
}

const listed = (names: readonly string[]): string =>
  shortened(names.map((name) => JSON.stringify(name)).join(", "), 300);

function logins(from: Side, to: Side): string {
  const deleted = [...new Set(to.users).difference(new Set(from.users))].filter(
    (name) => name !== rootName || !to.hasAuth,
  );
  const users = from.hasAccounts
    ? `the source's users (${from.users.length}), passwords and roles replace the target's` +
      (deleted.length > 0 ? `, which deletes ${listed(deleted)}` : "")
    : "the source has no users, so the target keeps its own";
  if (!to.hasAuth || from.hasAuth) return users;
  const activated = from.users.filter((name) => name !== rootName);
  const review =
    activated.length > 0
      ? `. Review the passwords and roles of ${listed(activated)}, which will be able to log in`
      : "";
  return `${users}${review}. Authentication stays enabled on the target, so every client needs a login, even if it has none today`;
}

function rootPassword(from: Side, to: Side): string | undefined {
  const [isOnSource, isOnTarget] = [from, to].map(({ users }) => users.includes(rootName));
  if (!isOnSource && !isOnTarget) return undefined;
  if (!from.hasAccounts || (to.hasAuth && from.hasAuth === false)) return "the target keeps its own";
  if (!isOnSource) return "deleted, because the source has no root";
  const condition =
    to.hasAuth && from.hasAuth === undefined ? " if the source has authentication enabled" : "";
  const secret = to.tls?.secrets
    ? ", so credentials/root.password stops working. The cluster secret still logs in as root"
    : "";
  return `replaced by the source's${condition}${secret}`;
}
