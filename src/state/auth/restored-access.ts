/** How access changes when the users, roles and issuers of a snapshot replace those of a cluster. */
import { compareBytes } from "../../base/bytes";
import { countOf } from "../../base/text/format";
import { type Permission, Permission_Type as Type } from "../../proto/gen/etcd/auth_pb";
import type { Issuer } from "../../proto/gen/keelson/command_pb";
import { type AuthTable, rangesFor, rootName } from "./auth-table";
import { hasSameSettings, unchangedRules } from "./issuer-rules";
import { PermittedRanges } from "./permitted-ranges";

export interface RestoredAccess {
  /** The number of issuers in the snapshot. */
  readonly issuers: number;
  /** The access that only the snapshot grants, with one line for each kind. */
  readonly granted: readonly string[];
  /** The users, issuers and certificates that only the cluster accepts, in the same form. */
  readonly ended: readonly string[];
}

/** For offline restores, which cannot list the affected users because the previous state is unknown. */
export const lostRevocationsWarning =
  "access that was removed after the restored point is valid again; repeat any later revocations, password changes " +
  "and removals of users, roles and rules";

const shownMax = 100;
const quoted = (text: string): string => JSON.stringify(text);

/** Blocks for long if there are many users, so a server calls it in a Worker. */
export function restoredAccess(now: AuthTable, restored: AuthTable): RestoredAccess {
  const users = restored
    .userNames()
    .map((name) => ({ name, had: now.user(name), has: restored.user(name)! }));
  const issuers = restored.issuers.map((has) => ({
    has,
    had: now.issuers.find(({ name }) => name === has.name),
  }));
  const granted = linesOf({
    Users: users.filter(({ had }) => had === undefined).map(({ name }) => quoted(name)),
    "Passwords of": users
      .filter(
        ({ had, has }) => had && has.password.length > 0 && compareBytes(had.password, has.password) !== 0,
      )
      .map(({ name }) => quoted(name)),
    "Role grants": users.flatMap(({ name, had, has }) =>
      has.roles
        .filter((role) => had?.roles.includes(role) === false)
        .map((role) => `${quoted(role)} to ${quoted(name)}`),
    ),
    "Permissions of roles": restored
      .roleNames()
      .filter((name) => name !== rootName && exceeds(restored.permissionsOf(name)!, now.permissionsOf(name)))
      .map(quoted),
    Issuers: issuers.filter(({ had }) => had === undefined).map(({ has }) => quoted(has.name)),
    "Settings of issuers": issuers
      .filter(({ had, has }) => had && !hasSameSettings(had, has))
      .map(({ has }) => quoted(has.name)),
    Rules: issuers.flatMap(({ had, has }) => [...rulesOf(has).difference(rulesOf(had))]),
    "Rule precedence of issuers": issuers
      .filter(
        ({ had, has }) =>
          had && unchangedRules(had.rules, has.rules).size < rulesOf(has).intersection(rulesOf(had)).size,
      )
      .map(({ has }) => quoted(has.name)),
  });
  const ended = linesOf({
    Users: now
      .userNames()
      .filter((name) => name !== rootName && restored.user(name) === undefined)
      .map(quoted),
    Issuers: now.issuers
      .filter((one) => !issuers.some(({ had }) => had === one))
      .map(({ name }) => quoted(name)),
    "Certificates of": [...restored.generations.all]
      .filter(([name, generation]) => generation > now.generationOf(name))
      .map(([name]) => quoted(name)),
  });
  return { issuers: issuers.length, granted, ended };
}

function rulesOf(issuer: Issuer | undefined): Set<string> {
  return new Set(
    issuer?.rules.map(
      ({ claim, value, user }) => `${claim} ${quoted(value)} as ${quoted(user)} (${issuer.name})`,
    ),
  );
}

function exceeds(permissions: readonly Permission[], others: readonly Permission[] = []): boolean {
  return [Type.READ, Type.WRITE].some((type) => {
    const permitted = new PermittedRanges(rangesFor(type, others));
    return rangesFor(type, permissions).some((range) => !permitted.covers(range));
  });
}

function linesOf(lists: Record<string, readonly string[]>): string[] {
  return Object.entries(lists).flatMap(([label, list]) =>
    list.length === 0 ? [] : `${label}: ${listText(list)}`,
  );
}

function listText(list: readonly string[]): string {
  const more = list.length > shownMax ? ` and ${countOf(list.length - shownMax)} more` : "";
  return list.slice(0, shownMax).join(", ") + more;
}

/** Describes the revocations that a migration copies, or cannot copy. */
export function revocationsText(generations: ReadonlyMap<string, number>): string {
  return `the certificate revocations of ${listText([...generations.keys()].map(quoted))}`;
}

export function droppedRevocationsWarning(
  generations: ReadonlyMap<string, number>,
  verb: "are" | "were" = "were",
): string {
  return (
    `warning: ${revocationsText(generations)} ${verb} not migrated. If the target trusts the CA of the same ` +
    "cluster secret, the revoked certificates are valid again; revoke them there, or use a new secret"
  );
}
