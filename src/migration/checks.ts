/** Everything that is checked before a live migration writes. `--dry-run` is a run that stops after these checks. */
import { randomBytes } from "node:crypto";
import { countOf, shortened } from "../base/text/format";
import { AlarmType } from "../proto/gen/etcd/rpc_pb";
import { type AuthContents, rootName } from "../state/auth/auth-table";
import type { EtcdDatabase } from "../storage/etcd-files/database";
import type { TargetChoice } from "./choose-target";
import { nameOf, noPasswordImport } from "./etcd-users";
import { accessChanges, frozenAccessLoss, withAuthOf } from "./kept-auth";
import { keyText, type Loss, lossOf, refusalOf } from "./losses";
import { missingLogin, type Report, reportOn } from "./report";
import { type Generations, revocationsReport } from "./revocations";
import { hasSameAuth } from "./source";
import { memberComparisonOf } from "./source-members";
import { isTooLarge, isTransient, type Store } from "./store";
import type { SourceSnapshot } from "./target";

interface CheckOptions {
  readonly discards: readonly string[] | undefined;
  /** The caller disposes of it, because the copy uses it too. */
  sourceSnapshot(): Promise<SourceSnapshot>;
  readonly snapshotOf: (member: Store) => Promise<EtcdDatabase>;
  targetAuth(): Promise<AuthContents>;
}

export async function checkMigration(
  source: Store,
  store: Store,
  choice: TargetChoice,
  options: CheckOptions,
): Promise<{ readonly report: Report; readonly refusal: string | undefined }> {
  await source.requireIntact();
  const sizes = choice.refusal === undefined ? await scanSource(source, store, options) : undefined;
  const report = await reportOn(source, store, choice, sizes?.totalBytes ?? 0);
  if (sizes === undefined) return { report, refusal: choice.refusal };
  const hasAccounts = choice.earlier?.hasSourceUsers || !(await hasSameAuth(source, undefined));
  // Only a download shows whether --work-dir is large enough, because Keelson's snapshot is larger than its database.
  const snapshot = hasAccounts || choice.takesRecords ? await options.sourceSnapshot() : undefined;
  const auth = hasAccounts ? snapshot?.auth() : undefined;
  const own = auth && choice.earlier && (await options.targetAuth());
  const isUnguarded = auth !== undefined && (await source.hasWeakFreeze()) && (await source.isFrozen());
  const losses = [
    await lossOnTarget(store, choice, own && !isUnguarded ? accessChanges(own, auth) : []),
    own && isUnguarded ? frozenAccessLoss(own, auth) : undefined,
  ].filter((loss) => loss !== undefined);
  const requestLimit = await exceededRequestLimit(store, sizes);
  const existing = auth && !choice.takesRecords ? (own ?? (await options.targetAuth())) : undefined;
  const withPassword = new Set(
    auth &&
      withAuthOf(existing, auth)
        .users.filter((user) => user.password.length > 0)
        .map(nameOf),
  );
  const locked = existing?.users.find((user) => user.options?.noPassword && withPassword.has(nameOf(user)));
  const generations = snapshot?.generations();
  const revocations = generations?.size
    ? revocationsReport(
        generations,
        hasAccounts && choice.takesRecords ? await generationsOfTarget(store, options) : undefined,
      )
    : undefined;
  const refusals = [
    (await store.call("alarm", {})).alarms.some(({ alarm }) => alarm === AlarmType.NOSPACE) &&
      "--to: the target has a NOSPACE alarm; free space or raise --quota-backend-bytes, then disarm the alarm",
    locked &&
      `--to: user ${keyText(locked.name)} was created with --no-password, so it cannot get the source's password; delete it on the target`,
    existing &&
      (await store.callIfKnown("authStatus", {})) === undefined &&
      accessChanges(existing, auth!).length > 0 &&
      noPasswordImport,
    auth?.enabled && !(await canLogIn(store, auth)) && missingLogin,
    isUnguarded &&
      (own === undefined || (auth.enabled && !own.enabled)) &&
      "--from: the source is frozen, so this etcd version lets any client change users and roles; unfreeze it with keelson ctl alarm disarm, and review them",
    requestLimit && !choice.takesRecords && `--to: ${requestLimit}`,
    ...losses.map((loss) => refusalOf(loss, options.discards)),
  ];
  return {
    report: {
      ...report,
      ...(isUnguarded && {
        logins: "not copied from a frozen source of this version",
        rootPassword: undefined,
      }),
      requestLimit,
      ...sizes.report,
      revocations,
      discards: losses.map(({ text, code }) => `${text} (--discard ${code})`).join("; ") || undefined,
    },
    refusal: refusals.find((refusal) => typeof refusal === "string"),
  };
}

/** Undefined if the target's feature level is too low to store credential generations. */
async function generationsOfTarget(
  store: Store,
  { snapshotOf }: CheckOptions,
): Promise<Generations | undefined> {
  if (!(await store.call("moveIn", {})).keepsGenerations) return undefined;
  using own = await snapshotOf(store);
  return own.generations();
}

async function lossOnTarget(
  store: Store,
  { earlier }: TargetChoice,
  access: readonly string[],
): Promise<Loss | undefined> {
  if (earlier === undefined) return undefined;
  const authRevision = await store.authRevision();
  const lost = [
    ...(await earlier.lostData()),
    ...(earlier.authRevisions.includes(authRevision) ? [] : access),
  ];
  if (lost.length === 0) return undefined;
  const text = `${earlier.text}, and clients may have changed the target since. This run would replace or delete ${shortened(lost.join("; "), 400)}`;
  return lossOf(text, lost, earlier.position, authRevision);
}

/** Whether the command is still root on the target once that has the source's users. */
async function canLogIn(store: Store, { users }: AuthContents): Promise<boolean> {
  if (store.logins.length === 0) return store.hasCredentials;
  for (const { name, password } of store.logins) {
    const user = users.find((one) => Buffer.from(name).equals(one.name) && one.roles.includes(rootName));
    // bcrypt ignores all but the first 72 bytes.
    const given = Buffer.from(password).subarray(0, 72);
    if (user && (await Bun.password.verify(given, user.password).catch(() => true))) return true;
  }
  return false;
}

/** Finds the name and size of the largest key, and the uncompressed size of all. Rejects if the source's members differ. */
async function scanSource(source: Store, store: Store, { snapshotOf }: CheckOptions) {
  const { compare, compareRest, skipped } = await memberComparisonOf(source);
  const settings = (await store.callIfKnown("moveIn", {}))?.settings;
  const quotas = settings?.prefixQuotas.map((limit) => ({ ...limit, used: 0 })) ?? [];
  let [name, bytes, totalBytes] = ["", 0, 0];
  for await (const { key, value } of source.keys(0, false, compare)) {
    for (const quota of quotas)
      if (quota.prefix.every((byte, at) => byte === key[at]))
        quota.used += quota.unit === "keys" ? 1 : key.length + value.length;
    totalBytes += key.length + value.length;
    if (key.length + value.length > bytes) [name, bytes] = [keyText(key), key.length + value.length];
  }
  // The run that froze the source has compared it, and clients are waiting now.
  if (!(await source.isFrozen())) await compareRest(snapshotOf);
  const exceeded = quotas
    .filter(({ used, max }) => used >= max)
    .map(({ prefix, used, max, unit }) => `${keyText(prefix)} (${used} of ${max} ${unit})`);
  const report: Report = {
    ...(exceeded.length > 0 && {
      quotas: `the source's data fills the target's quota for ${exceeded.join(", ")}, so clients cannot add data there; raise it with keelson quota set`,
    }),
    ...(skipped.length > 0 && {
      notCompared: `the source's members ${skipped.join(", ")}, so corrupt data may go unnoticed; list all members in --from`,
    }),
  };
  return { name, bytes, totalBytes, report };
}

/** etcd does not report its request limit. So this sends a put of the largest key's size, which cannot take effect. */
async function exceededRequestLimit(
  store: Store,
  { name, bytes }: { name: string; bytes: number },
): Promise<string | undefined> {
  // `ignoreLease` requires that the key exists, and takes two bytes.
  const key = randomBytes(16);
  const value = new Uint8Array(Math.max(0, bytes - key.length - 2));
  const error = await store.call("put", { key, value, ignoreLease: true }).catch((thrown: unknown) => thrown);
  if (isTransient(error)) throw error;
  if (!isTooLarge(error)) return undefined;
  return `the largest key, ${name} (${countOf(bytes)} bytes with its value), exceeds the target's --max-request-bytes, so clients cannot write it there; set that flag as on the source`;
}
