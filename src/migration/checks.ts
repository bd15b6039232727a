/** Gathers the facts for `check-rules.ts` before a migration writes. `--dry-run` is a run that stops after these checks. */
import { randomBytes } from "node:crypto";
import { AlarmType } from "../proto/gen/etcd/rpc_pb";
import { type AuthContents, rootName } from "../state/auth/auth-table";
import type { EtcdDatabase } from "../storage/etcd-files/database";
import { type CheckFacts, type EarlierFacts, findingsOf, type KeySize, startRefusal } from "./check-rules";
import type { TargetChoice } from "./choose-target";
import { keyText } from "./losses";
import { newlyOpenEndpointOf } from "./open-access";
import { type Report, reportOn } from "./report";
import { type Generations, revocationsReport } from "./revocations";
import { hasSameAuth } from "./source";
import { memberComparisonOf } from "./source-members";
import { isTransient } from "./cluster-reader";
import { isTooLarge, type Store } from "./store";
import type { SourceSnapshot } from "./target";

interface CheckOptions {
  readonly freezesSource: boolean;
  /** The user has passed `--freeze-source`, with either value. */
  readonly isFreezeChosen: boolean;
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
  if (choice.refusal !== undefined)
    return {
      report: await reportOn(source, store, choice, 0, options.freezesSource),
      refusal: choice.refusal,
    };
  const scan = await scanSource(source, store, options);
  const report = await reportOn(source, store, choice, scan.totalBytes, options.freezesSource);
  const { facts, revocations } = await gatherFacts(source, store, choice, scan.largestKey, options);
  const { discards, ...findings } = findingsOf(facts);
  return {
    // This is the order of the fields in the JSON output.
    report: { ...report, ...findings, ...scan.report, revocations, discards },
    refusal: startRefusal(facts),
  };
}

async function gatherFacts(
  source: Store,
  store: Store,
  choice: TargetChoice,
  largestKey: KeySize,
  options: CheckOptions,
): Promise<{ readonly facts: CheckFacts; readonly revocations: string | undefined }> {
  const takesRecords = choice.takesRecords === true;
  const { snapshot, auth } = await readSource(source, choice, options);
  const copiesUsers = auth !== undefined;
  const copiesUsersThroughApi = copiesUsers && !takesRecords;
  let targetAuth = copiesUsers && choice.earlier ? await options.targetAuth() : undefined;
  const hasWeakFreeze = copiesUsers && (await source.hasWeakFreeze());
  const isSourceUnguarded = hasWeakFreeze && (await source.isFrozen());
  const earlier = await earlierFacts(store, choice);
  const oversizedKey = (await exceedsRequestLimit(store, largestKey.bytes)) ? largestKey : undefined;
  if (copiesUsersThroughApi) targetAuth ??= await options.targetAuth();
  const revocations = await revocationsIn(snapshot, store, copiesUsers && takesRecords, options);
  const { alarms } = await store.call("alarm", {});
  const facts: CheckFacts = {
    takesRecords,
    hasNoSpaceAlarm: alarms.some(({ alarm }) => alarm === AlarmType.NOSPACE),
    openEndpoint: await newlyOpenEndpointOf(source, store),
    oversizedKey,
    access: auth && {
      source: auth,
      target: targetAuth,
      isSourceUnguarded,
      freezesWeaklyByDefault: hasWeakFreeze && !isSourceUnguarded && !options.isFreezeChosen,
      isTargetEtcd34: copiesUsersThroughApi && (await store.callIfKnown("authStatus", {})) === undefined,
      lacksRootLogin: auth.enabled && !(await canLogIn(store, auth)),
    },
    earlier,
    discards: options.discards,
  };
  return { facts, revocations };
}

/** The result has no `auth` if the target keeps its own users. */
async function readSource(
  source: Store,
  { earlier, takesRecords, isStandby }: TargetChoice,
  options: CheckOptions,
): Promise<{ readonly snapshot?: SourceSnapshot; readonly auth?: AuthContents }> {
  const hasAccounts = earlier?.hasSourceUsers || !(await hasSameAuth(source, undefined));
  if (hasAccounts) {
    const snapshot = await options.sourceSnapshot();
    return { snapshot, auth: snapshot.auth() };
  }
  // Only a download shows whether --work-dir is large enough, because Keelson's snapshot is larger than its database.
  return takesRecords && !isStandby ? { snapshot: await options.sourceSnapshot() } : {};
}

async function earlierFacts(store: Store, { earlier }: TargetChoice): Promise<EarlierFacts | undefined> {
  if (earlier === undefined) return undefined;
  return { ...earlier, authRevision: await store.authRevision(), lostData: await earlier.lostData() };
}

/** Revocations are copied only as part of an import of users. */
async function revocationsIn(
  snapshot: SourceSnapshot | undefined,
  store: Store,
  importsUsers: boolean,
  options: CheckOptions,
): Promise<string | undefined> {
  const generations = snapshot?.generations();
  if (!generations?.size) return undefined;
  return revocationsReport(generations, importsUsers ? await generationsOfTarget(store, options) : undefined);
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

/** Whether this run can still log in to the target with the root role after the source's users are copied. */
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

interface SourceScan {
  readonly largestKey: KeySize;
  /** The uncompressed size of all keys and values. */
  readonly totalBytes: number;
  readonly report: Report;
}

/** Reads all keys of the source. Rejects if its members differ. */
async function scanSource(source: Store, store: Store, { snapshotOf }: CheckOptions): Promise<SourceScan> {
  const { compare, compareRest, skipped } = await memberComparisonOf(source);
  const settings = (await store.callIfKnown("moveIn", {}))?.settings;
  const quotas = settings?.prefixQuotas.map((limit) => ({ ...limit, used: 0 })) ?? [];
  let largestKey: KeySize = { name: "", bytes: 0 };
  let totalBytes = 0;
  for await (const { key, value } of source.keys(0, false, compare)) {
    const bytes = key.length + value.length;
    for (const quota of quotas) {
      const hasPrefix = quota.prefix.every((byte, at) => byte === key[at]);
      if (hasPrefix) quota.used += quota.unit === "keys" ? 1 : bytes;
    }
    totalBytes += bytes;
    if (bytes > largestKey.bytes) largestKey = { name: keyText(key), bytes };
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
  return { largestKey, totalBytes, report };
}

/** etcd does not report its request limit. So this sends a put of the given size, which cannot take effect. */
async function exceedsRequestLimit(store: Store, bytes: number): Promise<boolean> {
  // `ignoreLease` requires that the key exists, and takes two bytes.
  const key = randomBytes(16);
  const value = new Uint8Array(Math.max(0, bytes - key.length - 2));
  const error = await store.call("put", { key, value, ignoreLease: true }).catch((thrown: unknown) => thrown);
  if (isTransient(error)) throw error;
  return isTooLarge(error);
}
