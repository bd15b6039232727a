/** Applies the changes of `keelson apply` and `--apply-file`, all in one log entry. */
import { Type } from "@sinclair/typebox";
import { compareBytes } from "../base/bytes";
import {
  agreedSetupLevel,
  reservedGenerationsLevel,
  revocationLevel,
  singleSignOnLevel,
  standbyLevel,
} from "../base/feature-level";
import type { SetupChange } from "../proto/gen/keelson/command_pb";
import type { AuthTable } from "./auth/auth-table";
import { bytesCodec, jsonCodec } from "./database/codecs";
import { clusterFates, declareRecords } from "./database/kinds";
import type { NamedRecords } from "./database/named-records";
import type { MvccStore } from "./mvcc/store";
import type { ApplyResult } from "./results";

/**
 * The setup file and the backup flags that a majority last agreed on, in parts (`service/setup/startup/agreed.ts`).
 */
export const agreedSetupKind = declareRecords({
  id: "agreed-setup",
  codec: bytesCodec,
  isHashedAsUnknown: true,
  ...clusterFates,
});

/**
 * Marks that this cluster has compared its setup file or backup flags. A restored cluster starts without these marks.
 */
export const comparedSetupKind = declareRecords({
  id: "compared-setup",
  codec: jsonCodec(Type.Object({})),
  isHashedAsUnknown: true,
  ...clusterFates,
  rebase: "drop",
});

/** The name of the only record of `appliedFilesKind`. */
export const appliedFilesName = "members";

/** Hashes of the files that the members of release 0.8.0 or earlier have applied. Only its existence is used. */
export const appliedFilesKind = declareRecords({
  id: "applied-files",
  codec: jsonCodec(Type.Record(Type.String(), Type.String())),
  restore: "from-cluster",
  // A cluster that is restored from a backup applies its file again.
  rebase: "drop",
  export: "keep",
});

/** The name of the only record of `replacedUsersKind`. */
export const replacedUsersName = "setup";

/**
 * An empty record that tells release 0.8.0 that the users were replaced. This release writes it only to keep the
 * replicated state identical on all members.
 */
export const replacedUsersKind = declareRecords({
  id: "replaced-users",
  codec: jsonCodec(Type.Object({})),
  fromLevel: standbyLevel,
  ...clusterFates,
});

/** The name of the only record of `grantedAccessKind`. */
export const grantedAccessName = "setup";

/**
 * Short hashes of the users, roles, issuers, protected prefixes and quotas that `--apply-file` lists, and of those that it no
 * longer lists.
 */
export const grantedAccessKind = declareRecords({
  id: "granted-access",
  codec: jsonCodec(Type.Object({ listed: Type.Array(Type.String()), dropped: Type.Array(Type.String()) })),
  restore: "from-cluster",
  // A recovery brings back the access that the file granted at the time of the backup.
  rebase: "keep",
  export: "keep",
});

/** Together, this many ids fit into a record. `listedMax` covers the access and protected prefixes of the largest file. */
export const listedMax = 2_400;
export const droppedMax = 3_500;

/**
 * What the `--apply-file` of releases 0.5.0 to 0.8.0 granted when it was last applied, in numbered parts. Other fields
 * are not read.
 */
export const baselineKind = declareRecords({
  id: "setup-baseline",
  codec: jsonCodec(Type.Array(Type.Object({ id: Type.String(), password: Type.Optional(Type.String()) }))),
  ...clusterFates,
});

/**
 * A restore with users may bring back access that the setup file has since removed. So access that only the snapshot's
 * setup file listed is recorded as dropped. The other records are updated for compatibility with release 0.8.0, which
 * applies the same log entries.
 */
export function noteRestoredUsers(
  records: NamedRecords,
  ofSnapshot: Pick<NamedRecords, "get" | "list">,
  level: number,
): void {
  records.remove(appliedFilesKind, appliedFilesName);
  if (level >= standbyLevel) noteReplacedUsers(records);
  records.removeAll(baselineKind);
  for (const { name, value } of ofSnapshot.list(baselineKind)) records.put(baselineKind, name, value);
  const [now, then] = [records, ofSnapshot].map(
    (one) => one.get(grantedAccessKind, grantedAccessName)?.value,
  );
  if (now === undefined || then === undefined) return;
  const dropped = new Set([...now.dropped, ...then.listed, ...then.dropped]).difference(new Set(now.listed));
  records.put(grantedAccessKind, grantedAccessName, { ...now, dropped: [...dropped].slice(0, droppedMax) });
}

/** Updates the records of release 0.8.0 when the cluster takes over the users of another one. */
export function noteImportedUsers(records: NamedRecords): void {
  records.remove(appliedFilesKind, appliedFilesName);
  noteReplacedUsers(records);
}

export function noteReplacedUsers(records: NamedRecords): void {
  if (records.get(replacedUsersKind, replacedUsersName) === undefined)
    records.put(replacedUsersKind, replacedUsersName, {});
}

interface SetupContext {
  readonly store: MvccStore;
  readonly auth: AuthTable;
  readonly namedRecords: NamedRecords;
  readonly standby: { endSuspension(user: string): void };
}

export function applySetup(
  { store, auth, namedRecords, standby }: SetupContext,
  setup: SetupChange,
  level: number,
  atMs: number,
): ApplyResult {
  const { revision } = store;
  if (setup.issuers !== undefined && level < singleSignOnLevel)
    return { kind: "refused", name: "olderMembers", revision };
  const refusal = auth.refusalOfSetup(setup) ?? namedRecords.refusalOfAll(setup.records);
  if (refusal !== undefined) return { kind: "refused", name: refusal, revision };
  for (const record of setup.records) namedRecords.apply(record);
  // Rolling back the setup file must restore its users' access, including access by client certificate.
  const keepsCertificates = setup.isFromFile && level >= agreedSetupLevel;
  for (const user of setup.users) {
    const name = Buffer.from(user.name).toString();
    const before = auth.user(name)?.password;
    if (before === undefined || compareBytes(before, user.password) !== 0) standby.endSuspension(name);
    if (before === undefined && level >= reservedGenerationsLevel && !keepsCertificates)
      auth.generations.startReserved(name);
  }
  auth.applySetup(setup);
  for (const name of setup.deletedUsers) {
    if (keepsCertificates) auth.generations.reserve(name, atMs);
    else if (level >= revocationLevel) auth.generations.advance(name, atMs);
  }
  // Logins notice a changed password by themselves, but only this result ends them when authentication is disabled.
  const disable = { case: "disable", value: { $typeName: "etcdserverpb.AuthDisableRequest" } } as const;
  return { kind: "auth", revision, change: setup.authEnabled === false ? disable : { case: undefined } };
}
