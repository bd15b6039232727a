/**
 * Decides whether a migration may start, once `target-rules.ts` has accepted the target. `checks.ts` gathers the facts,
 * and has already stopped if the source has a CORRUPT alarm or its members differ.
 */
import { assert } from "../base/assert";
import { countOf, shortened } from "../base/text/format";
import type { AuthContents } from "../state/auth/auth-table";
import { missingLogin } from "./auth-rules";
import { type Loss, lossOf, refusalOf } from "./discard-rules";
import { nameOf, noPasswordImport } from "./etcd-users";
import { accessChanges, frozenAccessLoss, withAuthOf } from "./kept-auth";
import { keyText } from "./losses";
import type { Report } from "./report";
import type { EarlierMigration } from "./target-rules";

export interface AccessFacts {
  /** The source's users and roles. */
  readonly source: AuthContents;
  /** The target's users and roles. They are not read before a first import, because no rule needs them then. */
  readonly target: AuthContents | undefined;
  /** The source is a frozen etcd 3.4 or 3.5, on which any client can change users and roles. */
  readonly isSourceUnguarded: boolean;
  /** The cut-over would put the source into that state, and the user has not asked for a freeze. */
  readonly freezesWeaklyByDefault: boolean;
  readonly isTargetEtcd34: boolean;
  /** The source has authentication enabled, and this run has no credentials of a user with its root role. */
  readonly lacksRootLogin: boolean;
}

export interface EarlierFacts extends Pick<EarlierMigration, "text" | "position" | "authRevisions"> {
  /** The target's current auth revision, which rises with each change of users or roles. */
  readonly authRevision: number;
  /** Describes the keys and leases that this run would discard, and that are not known to have come from the source. */
  readonly lostData: readonly string[];
}

export interface KeySize {
  readonly name: string;
  /** The size of the key with its value. */
  readonly bytes: number;
}

export interface CheckFacts {
  /** True if the target imports records, and false if it is written through etcd's API. */
  readonly takesRecords: boolean;
  readonly hasNoSpaceAlarm: boolean;
  /** An endpoint of the target that serves anyone, although the source requires a client certificate. */
  readonly openEndpoint?: string | undefined;
  /** The source's largest key, if the target rejects a put of that size. */
  readonly oversizedKey: KeySize | undefined;
  /** Undefined if the target keeps its users: the source has no users or roles, and no interrupted run has copied any. */
  readonly access: AccessFacts | undefined;
  /** Undefined if this is the first migration into the target. */
  readonly earlier: EarlierFacts | undefined;
  /** The codes that the user has passed with `--discard`. */
  readonly discards: readonly string[] | undefined;
}

/** Returns the first reason not to start. Losses come last, so that the user confirms one only if nothing else is wrong. */
export function startRefusal(facts: CheckFacts): string | undefined {
  return (
    targetIsOpen(facts) ??
    targetIsFull(facts) ??
    userCannotGetPassword(facts) ??
    targetCannotImportUsers(facts) ??
    runWouldBeLockedOut(facts) ??
    noTrustedUsers(facts) ??
    freezeWouldOpenSource(facts) ??
    keyCannotBeWritten(facts) ??
    unconfirmedLoss(facts)
  );
}

function targetIsOpen({ openEndpoint }: CheckFacts): string | undefined {
  if (openEndpoint === undefined) return undefined;
  return `--to: the source requires a client certificate, but anyone who can reach ${openEndpoint} needs none; enable authentication on the target, or restart it with --secure or --client-cert-auth`;
}

/** A cluster with this alarm accepts no further data. */
function targetIsFull({ hasNoSpaceAlarm }: CheckFacts): string | undefined {
  if (!hasNoSpaceAlarm) return undefined;
  return "--to: the target has a NOSPACE alarm; free space or raise --quota-backend-bytes, then disarm the alarm";
}

/** etcd's API cannot change the options of an existing user. An import replaces the whole user. */
function userCannotGetPassword({ access, takesRecords }: CheckFacts): string | undefined {
  if (access === undefined || takesRecords) return undefined;
  const target = targetAuthOf(access);
  const { users } = withAuthOf(target, access.source);
  const withPassword = new Set(users.filter((user) => user.password.length > 0).map(nameOf));
  const locked = target.users.find((user) => user.options?.noPassword && withPassword.has(nameOf(user)));
  if (locked === undefined) return undefined;
  return `--to: user ${keyText(locked.name)} was created with --no-password, so it cannot get the source's password; delete it on the target`;
}

/** etcd 3.4 would ignore a password hash and set an empty password. So it must already have the same users and roles. */
function targetCannotImportUsers({ access }: CheckFacts): string | undefined {
  if (!access?.isTargetEtcd34) return undefined;
  return accessChanges(targetAuthOf(access), access.source).length > 0 ? noPasswordImport : undefined;
}

/** Users are copied before the keys, so the rest of the run must log in to the target as one of the source's users. */
function runWouldBeLockedOut({ access }: CheckFacts): string | undefined {
  return access?.lacksRootLogin ? missingLogin : undefined;
}

/**
 * Users are never copied from a frozen etcd 3.4 or 3.5, so an earlier run must have copied them. Also refuses if only
 * the source has authentication enabled, because the target would expose the keys.
 */
function noTrustedUsers({ access, earlier }: CheckFacts): string | undefined {
  if (!access?.isSourceUnguarded) return undefined;
  if (earlier !== undefined && !dropsAuthentication(access)) return undefined;
  return "--from: the source is frozen, so this etcd version lets any client change users and roles; unfreeze it with keelson ctl alarm disarm, and review them";
}

function dropsAuthentication(access: AccessFacts): boolean {
  return access.source.enabled && !targetAuthOf(access).enabled;
}

/** The freeze gives away the source's keys, and a cut-over without it can lose writes. So neither is a safe default. */
function freezeWouldOpenSource({ access }: CheckFacts): string | undefined {
  if (!access?.freezesWeaklyByDefault || !access.source.enabled) return undefined;
  return (
    "--from: while etcd 3.4 or 3.5 is frozen, any client that can connect can give itself the root role and read all keys. " +
    "If only trusted clients can connect, add --freeze-source, and stop etcd after the cut-over. " +
    "Otherwise add --freeze-source=false and stop all writers before the cut-over, or first upgrade etcd to 3.6"
  );
}

/** A put must fit into one request. An import can split large records, so it only gets a warning in the preview. */
function keyCannotBeWritten({ oversizedKey, takesRecords }: CheckFacts): string | undefined {
  if (oversizedKey === undefined || takesRecords) return undefined;
  return `--to: ${requestLimitText(oversizedKey)}`;
}

/**
 * Each data loss needs its own `--discard` code. `--overwrite` and `--reset-target` are not enough, because a script
 * passes them on every run.
 */
function unconfirmedLoss(facts: CheckFacts): string | undefined {
  return lossesOf(facts)
    .map((loss) => refusalOf(loss, facts.discards))
    .find((refusal) => refusal !== undefined);
}

/** Lists the changes that clients may have made since an earlier run, and that this run would discard. */
function lossesOf({ earlier, access }: CheckFacts): Loss[] {
  if (earlier === undefined) return [];
  return [lossOnTarget(earlier, access), lossOnSource(access)].filter((loss) => loss !== undefined);
}

function lossOnTarget(earlier: EarlierFacts, access: AccessFacts | undefined): Loss | undefined {
  const lost = [...earlier.lostData, ...accessLostOnTarget(earlier, access)];
  if (lost.length === 0) return undefined;
  const text = `${earlier.text}, and clients may have changed the target since. This run would replace or delete ${shortened(lost.join("; "), 400)}`;
  return lossOf(text, lost, earlier.position, earlier.authRevision);
}

/** A differing user or role is lost only if this run replaces it, and a client of the target may have changed it. */
function accessLostOnTarget(earlier: EarlierFacts, access: AccessFacts | undefined): string[] {
  const replacesUsers = access !== undefined && !access.isSourceUnguarded;
  const isAsMigrated =
    earlier.authRevisions === "any" || earlier.authRevisions.includes(earlier.authRevision);
  return replacesUsers && !isAsMigrated ? accessChanges(targetAuthOf(access), access.source) : [];
}

/** Users and roles are not copied from a frozen etcd 3.4 or 3.5, so changes to them on the source are lost. */
function lossOnSource(access: AccessFacts | undefined): Loss | undefined {
  return access?.isSourceUnguarded ? frozenAccessLoss(targetAuthOf(access), access.source) : undefined;
}

function targetAuthOf({ target }: AccessFacts): AuthContents {
  assert(target !== undefined, "the target's users and roles were not read");
  return target;
}

function requestLimitText({ name, bytes }: KeySize): string {
  return `the largest key, ${name} (${countOf(bytes)} bytes with its value), exceeds the target's --max-request-bytes, so clients cannot write it there; set that flag as on the source`;
}

/** Returns findings for the preview, even if the migration is refused. Includes losses that are already confirmed. */
export function findingsOf(facts: CheckFacts): Report {
  const losses = lossesOf(facts).map(({ text, code }) => `${text} (--discard ${code})`);
  return {
    ...(facts.access?.isSourceUnguarded && {
      logins: "not copied from a frozen source of this version",
      rootPassword: undefined,
    }),
    requestLimit: facts.oversizedKey && requestLimitText(facts.oversizedKey),
    discards: losses.length > 0 ? losses.join("; ") : undefined,
  };
}
