/** A setup: the users, roles and other settings that a cluster should have. Lists its sections. */
import { type Static, type TOptional, type TSchema, Type } from "@sinclair/typebox";
import { wildcardWarning } from "../../base/text/wildcard";
import { rulesNaming } from "../auth/reused-names";
import { rootName } from "../../state/auth/auth-table";
import type { Field } from "./field";
import { closedObject, type PasswordSources, type Plan, type Section } from "./section";
import { authentication } from "./sections/authentication";
import { backup } from "./sections/backup";
import { issuers, issuerWarnings } from "./sections/issuers";
import { protectedPrefixes } from "./sections/protected-prefixes";
import { quotas } from "./sections/quotas";
import { roles } from "./sections/roles";
import { unmatchableRules } from "./sections/unmatchable-rules";
import { users } from "./sections/users";

/** In the order in which they are read and shown. A section may refer to those before it. */
const sections = { roles, users, issuers, protectedPrefixes, quotas, backup, authentication };
type Name = keyof typeof sections;
const rows = Object.entries(sections) as [Name, Section<TSchema>][];

export const SetupShape = closedObject(
  "Setup",
  Object.fromEntries(rows.map(([name, { shape }]) => [name, Type.Optional(shape)])) as {
    [One in Name]: TOptional<(typeof sections)[One]["shape"]>;
  },
);
/** A validated setup, with its passwords. What an absent section covers is left as it is. */
export type Setup = Static<typeof SetupShape>;

/** In an edited file, stands for an environment variable that only the next process will have. It is never applied. */
export const unknownPassword = "unknown-until-the-next-start";

/** @throws {BadSetup} */
export function readSetup(document: Field, passwords: PasswordSources | undefined): Setup {
  const given = document.fields(rows.map(([name]) => name));
  const context = { passwords, defined: { roles: new Set<string>(), users: new Set<string>() } };
  return Object.fromEntries(
    rows.flatMap(([name, { read }]) => (given[name] ? [[name, read(given[name], context)]] : [])),
  );
}

/** Warns of prefixes and rules that are valid, but probably mistyped. */
export function setupWarnings({
  roles = [],
  protectedPrefixes: guarded = [],
  quotas: limited = [],
  issuers: providers = [],
}: Setup): string[] {
  const permitted = roles.flatMap(({ permissions = [] }) => permissions.map(({ prefix }) => prefix));
  const ofPrefixes = [...new Set([...permitted, ...guarded, ...limited.map(({ prefix }) => prefix)])].flatMap(
    (prefix = "") => {
      const warning = wildcardWarning(prefix);
      return warning === undefined ? [] : `prefix ${JSON.stringify(prefix)}: ${warning}`;
    },
  );
  return [...ofPrefixes, ...unmatchableRules(providers)];
}

/** For `--check` and the log. Also warns about references that can be checked only against the cluster. */
export function applyFileWarnings(setup: Setup): string[] {
  const known = new Set([rootName, ...(setup.users ?? []).map(({ name }) => name)]);
  return [...setupWarnings(setup), ...issuerWarnings(setup.issuers ?? [], known)];
}

export async function planSetup(setup: Setup, plan: Plan): Promise<void> {
  for (const [name, one] of rows) if (setup[name] !== undefined) await one.plan(setup[name], plan);
  noteExistingRules(plan);
}

/** Adds existing issuer rules to the diff of the new user that they name. The rules are unchanged, but start to grant access. */
function noteExistingRules(plan: Plan): void {
  const { issuers: stored } = plan.member.state.auth;
  for (const { action, kind, name, details } of plan.changes) {
    if (action !== "create" || kind !== "user") continue;
    const kept = rulesNaming(name!, plan.command.issuers?.list ?? stored);
    for (const rule of rulesNaming(name!, stored))
      if (kept.includes(rule)) details.push({ field: "access by existing single sign-on rule", after: rule });
  }
}
