/** Converts the objects of a file and of the cluster to canonical strings, so that they can be compared. */
import { listOf } from "../../../base/text/format";
import type { Permission } from "../../../proto/gen/etcd/auth_pb";
import type { Issuer } from "../../../proto/gen/keelson/command_pb";
import { inByteOrder, rootName } from "../../../state/auth/auth-table";
import { storedRecipients, storedSchedule } from "../../../state/backup-records";
import type { StateMachine } from "../../../state/state-machine";
import { ruleText } from "../../auth/oidc/identity";
import { limitEntries } from "../../quotas/quota-input";
import { objectText } from "../diff";
import type { SetupObject } from "../section";
import { backupSectionOf, withLogInterval } from "../sections/backup";
import { issuerDetails, issuerOf } from "../sections/issuers";
import { storedPrefixes } from "../sections/protected-prefixes";
import { limitsOf, objectOfQuota, targetOf } from "../sections/quotas";
import { permissionOf, permissionText } from "../sections/roles";
import type { SetupFile } from "./sources";

const shownMax = 50;

export type State = Pick<StateMachine, "auth" | "namedRecords" | "quotas" | "standby">;

/** A value of undefined stands for an object that does not exist, or a setting that is off. */
type Entry = SetupObject & { readonly value: string | undefined };
export type Objects = ReadonlyMap<string, Entry>;

/** A unique name, used both as a map key and in messages. */
export function labelOf(object: SetupObject): string {
  if (object.kind === "password") return `the password of ${objectText({ ...object, kind: "user" })}`;
  if (object.kind === "settings") return `the settings of ${objectText({ ...object, kind: "issuer" })}`;
  if (object.kind === "backup") return "the backup schedule";
  return object.kind === "recipients" ? "the backup recipients" : objectText(object);
}

export function labelsOf(objects: readonly SetupObject[]): string {
  const more = objects.length > shownMax ? [`${objects.length - shownMax} more`] : [];
  return listOf([...objects.slice(0, shownMax).map(labelOf), ...more]);
}

export function isSame(object: SetupObject, one: Objects, other: Objects): boolean {
  return one.get(labelOf(object))?.value === other.get(labelOf(object))?.value;
}

/** An omitted log interval means "unchanged", so it is filled in from the cluster. */
export function objectsOf(file: SetupFile, { namedRecords }: State): Objects {
  const { authentication, backup, recipients } = file;
  const logInterval = storedSchedule(namedRecords)?.schedule?.logInterval ?? "off";
  return byLabel([
    ...(file.roles ?? []).flatMap(({ name, permissions = [] }) => role(name, permissions.map(permissionOf))),
    ...(file.users ?? []).flatMap(({ name, roles = [], password }) => user(name, roles, password ?? "none")),
    ...(file.issuers ?? []).flatMap((one) => issuer(issuerOf(one))),
    ...(file.protectedPrefixes ?? []).map((name) => entry({ kind: "protectedPrefix", name }, true)),
    ...(file.quotas ?? []).map((one) => entry(objectOfQuota(targetOf(one)), limitEntries(limitsOf(one)))),
    ...(backup === undefined ? [] : [schedule(withLogInterval(backup, logInterval))]),
    ...(recipients === undefined ? [] : [recipientList(recipients)]),
    ...(authentication === undefined ? [] : [entry({ kind: "authentication" }, authentication || undefined)]),
  ]);
}

export function objectsIn(state: State): Objects {
  const { auth, namedRecords, quotas } = state;
  return byLabel([
    ...auth.roleNames().flatMap((name) => role(name, auth.permissionsOf(name)!)),
    ...auth.userNames().flatMap((name) => {
      const { roles, password, options } = auth.user(name)!;
      // The root user that `--secure` creates has neither a password nor `noPassword`. Its password counts as absent.
      return user(name, roles, options?.noPassword ? "none" : Buffer.from(password).toString() || undefined);
    }),
    ...auth.issuers.flatMap(issuer),
    ...storedPrefixes(state).map((object) => entry(object, true)),
    ...Array.from(quotas.all(), ({ target, limits }) => entry(objectOfQuota(target), limitEntries(limits))),
    schedule(backupSectionOf(storedSchedule(namedRecords)?.schedule)),
    recipientList(storedRecipients(namedRecords)),
    entry({ kind: "authentication" }, auth.enabled || undefined),
  ]);
}

function byLabel(entries: readonly Entry[]): Objects {
  return new Map(entries.map((one) => [labelOf(one), one]));
}

function entry(object: SetupObject, value: unknown): Entry {
  return { ...object, value: JSON.stringify(value) };
}

/** The role root has all permissions, whether or not it is stored. */
function role(name: string, permissions: readonly Permission[]): Entry[] {
  return name === rootName
    ? []
    : [entry({ kind: "role", name }, [...new Set(permissions.map(permissionText))].sort())];
}

function user(name: string, roles: readonly string[], passwordHash: string | undefined): Entry[] {
  return [
    entry({ kind: "user", name }, inByteOrder(new Set(roles))),
    entry({ kind: "password", name }, passwordHash),
  ];
}

function issuer({ rules, ...settings }: Issuer): Entry[] {
  const { name, scopes } = settings;
  return [
    entry({ kind: "issuer", name }, rules.map(ruleText)),
    entry(
      { kind: "settings", name },
      issuerDetails(undefined, { ...settings, rules: [], scopes: scopes.toSorted() }),
    ),
  ];
}

function schedule(section: NonNullable<SetupFile["backup"]>): Entry {
  return entry({ kind: "backup" }, section.schedule === "off" ? undefined : section);
}

function recipientList(recipients: readonly string[]): Entry {
  return entry({ kind: "recipients" }, recipients.length === 0 ? undefined : recipients.toSorted());
}
