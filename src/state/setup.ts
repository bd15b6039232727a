/** Applies the changes of `keelson apply` and `--apply-file`, all in one log entry. */
import { Type } from "@sinclair/typebox";
import { compareBytes } from "../base/bytes";
import {
  reservedGenerationsLevel,
  revocationLevel,
  singleSignOnLevel,
  standbyLevel,
} from "../base/feature-level";
import type { SetupChange } from "../proto/gen/keelson/command_pb";
import type { AuthTable } from "./auth/auth-table";
import { jsonCodec, type JsonOf } from "./database/codecs";
import { clusterFates, declareRecords } from "./database/kinds";
import type { NamedRecords } from "./database/named-records";
import type { MvccStore } from "./mvcc/store";
import type { ApplyResult } from "./results";

/** The name of the only record of `appliedFilesKind`. */
export const appliedFilesName = "members";

/**
 * For each member id, a bcrypt hash of the `--apply-file` that it last applied. The key "latest" has that of the baseline, and
 * "command" that of a later `keelson apply`. Releases up to 0.7.0 ignore "command", and drop it when they write the record.
 */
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

/** An empty record. It exists from when a restore, a migration or a standby replaces the users until a file takes effect. */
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
 * longer lists. Releases up to 0.7.0 ignore the hashes of protected prefixes and quotas.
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

const ListedShape = Type.Object({
  /** A short hash of the name of a user, role or issuer. */
  id: Type.String(),
  /** Short hashes of its roles, permissions or rules. Absent if the file no longer lists it. */
  grants: Type.Optional(Type.String()),
  /** Short hashes of an issuer's settings. */
  settings: Type.Optional(Type.String()),
  /** A bcrypt hash of the password in the file. */
  password: Type.Optional(Type.String()),
});

const BaselineEntryShape = Type.Object({
  ...ListedShape.properties,
  /** In the history: the object's entry in the baseline when the history was written. */
  listed: Type.Optional(ListedShape),
  /** Hashes of the values that only earlier versions of the file listed, the oldest first. */
  former: Type.Optional(Type.Array(Type.String())),
  /** Hashes of the values that `keelson apply` has set, or that the file has dropped without revoking them. */
  applied: Type.Optional(Type.Array(Type.String())),
});
export type BaselineEntry = JsonOf<typeof BaselineEntryShape>;

/** What `--apply-file` granted when it was last applied, in numbered parts. Written from feature level 7 on. */
export const baselineKind = declareRecords({
  id: "setup-baseline",
  codec: jsonCodec(Type.Array(BaselineEntryShape)),
  ...clusterFates,
});

/**
 * A restore with users may bring back access that the setup file has removed since. So the file no longer counts as
 * applied, and whatever only the snapshot's file granted counts as dropped. The snapshot's baseline shows how the file
 * has changed since.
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

/**
 * The cluster takes over the users of another one, so the setup file no longer counts as applied. The baseline stays: what
 * the file has listed, but the other cluster lacks, counts as removed outside the file.
 */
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
  for (const user of setup.users) {
    const name = Buffer.from(user.name).toString();
    const before = auth.user(name)?.password;
    if (before === undefined || compareBytes(before, user.password) !== 0) standby.endSuspension(name);
    if (before === undefined && level >= reservedGenerationsLevel) auth.generations.startReserved(name);
  }
  auth.applySetup(setup);
  if (level >= revocationLevel) for (const name of setup.deletedUsers) auth.generations.advance(name, atMs);
  // Logins notice a changed password by themselves, but only this result ends them when authentication is disabled.
  const disable = { case: "disable", value: { $typeName: "etcdserverpb.AuthDisableRequest" } } as const;
  return { kind: "auth", revision, change: setup.authEnabled === false ? disable : { case: undefined } };
}
