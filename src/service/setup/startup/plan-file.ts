/** Plans the changes that a setup file makes when it takes effect (rules 2 and 3 in `service/setup/README.md`). */
import { inByteOrder, rootName } from "../../../state/auth/auth-table";
import { storedSchedule } from "../../../state/backup-records";
import type { Plan, SetupObject } from "../section";
import { backupSectionOf } from "../sections/backup";
import { objectOfQuota, targetOf } from "../sections/quotas";
import { planSetup, type Setup } from "../setup";
import { isCopied } from "../standby";
import { labelOf, objectsOf } from "./objects";
import type { Previous } from "./previous";
import { weakensEncryption } from "./recipients";
import { planRoleRemovals, rulesAfterRemovals } from "./removals";
import type { SetupFile } from "./sources";

/** @throws {BadSetup} */
export async function planFile(file: SetupFile, previous: Previous, plan: Plan): Promise<void> {
  const { state } = plan.member;
  const isOwn = (object: SetupObject): boolean => !isCopied(object, state, file);
  const isSet = (object: SetupObject): boolean => isOwn(object) && !previous.isChanged(object);
  const [had, has] = [objectsOf(previous.file, state), objectsOf(file, state)];
  plan.prunes = (object) => isOwn(object) && had.has(labelOf(object)) && !has.has(labelOf(object));
  plan.command.isFromFile = true;
  // A user who was deleted by other means, or whom a standby has yet to copy, must not block the file.
  const withAbsentUsers = [...state.auth.issuers, ...(state.standby.active ? (file.issuers ?? []) : [])];
  const named = withAbsentUsers.flatMap(({ rules }) => rules.map(({ user }) => user));
  plan.absentUsers = new Set(["", ...named, ...(file.users ?? []).map(({ name }) => name)]);

  const { roles = [], protectedPrefixes = [], quotas = [] } = file;
  const authentication = isSet({ kind: "authentication" }) ? file.authentication : undefined;
  const setup = {
    roles: roles.filter(({ name }) => isSet({ kind: "role", name })),
    issuers: issuersToSet(file, previous, plan),
    protectedPrefixes: protectedPrefixes.filter((name) => isSet({ kind: "protectedPrefix", name })),
    quotas: quotas.filter((quota) => isSet(objectOfQuota(targetOf(quota)))),
    ...backupToSet(file, isSet, plan),
    ...(authentication !== undefined && { authentication }),
  };
  const ownUsers = (file.users ?? []).filter(({ name }) => isOwn({ kind: "user", name }));
  await planSetup({ ...setup, users: usersToSet({ ...setup, users: ownUsers }, previous, plan) }, plan);

  const formerRoles = new Map(previous.file.roles?.map((one) => [one.name, one]));
  for (const after of roles) {
    const [role, before] = [{ kind: "role", name: after.name }, formerRoles.get(after.name)];
    if (before !== undefined && isOwn(role) && !isSet(role)) planRoleRemovals(before, after, plan);
  }
}

/** An issuer's rules and settings are two objects, so that a revoked rule does not keep a leaked key in use. */
function issuersToSet(
  { issuers = [] }: SetupFile,
  previous: Previous,
  plan: Plan,
): NonNullable<Setup["issuers"]> {
  return issuers.flatMap((listed) => {
    const { name } = listed;
    const isChanged = (kind: string): boolean => previous.isChanged({ kind, name });
    const current = plan.member.state.auth.issuers.find((one) => one.name === name);
    if (current === undefined) return isChanged("issuer") ? [] : listed;
    const before = previous.file.issuers?.find((one) => one.name === name);
    const rules = isChanged("issuer") ? rulesAfterRemovals(current, before, listed) : listed.rules;
    if (!isChanged("settings")) return { ...listed, rules };
    const { $typeName: _type, scopes, ...settings } = current;
    return { ...settings, ...(scopes.length > 0 && { scopes }), rules } as typeof listed;
  });
}

/** A user's roles and password are two objects, but are written together. */
function usersToSet(setup: Setup, previous: Previous, plan: Plan): NonNullable<Setup["users"]> {
  const { auth } = plan.member.state;
  const existingRoles = new Set([rootName, ...auth.roleNames(), ...setup.roles!.map(({ name }) => name)]);
  const formerRoles = new Map(previous.file.users?.map(({ name, roles }) => [name, roles]));
  return setup.users!.flatMap((user) => {
    const { name, roles: listed = [] } = user;
    if (previous.isChanged({ kind: "password", name })) plan.keptPasswords.add(name);
    if (!previous.isChanged({ kind: "user", name }))
      return { ...user, roles: listed.filter((role) => existingRoles.has(role)) };
    // Authentication cannot be enabled without a root user who has the role root.
    const isRequired = name === rootName && setup.authentication === true && !auth.enabled;
    const current = auth.user(name)?.roles;
    if (current === undefined && !isRequired) return [];
    const dropped = new Set(formerRoles.get(name)).difference(new Set(listed));
    const roles = new Set(current).difference(dropped);
    return { ...user, roles: inByteOrder(isRequired ? roles.add(rootName) : roles) };
  });
}

function backupToSet(file: SetupFile, isSet: (object: SetupObject) => boolean, plan: Plan): Setup {
  const schedule = isSet({ kind: "backup" }) ? file.backup : undefined;
  const recipients = isSet({ kind: "recipients" }) ? file.recipients : undefined;
  if (recipients === undefined || weakensEncryption(recipients, plan))
    return schedule === undefined ? {} : { backup: schedule };
  const current = backupSectionOf(storedSchedule(plan.member.state.namedRecords)?.schedule);
  return { backup: { ...(schedule ?? current), recipients: [...recipients] } };
}
