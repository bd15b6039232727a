/**
 * The baseline is what `--apply-file` and `keelson apply` have granted. Access that is in the file and in the baseline,
 * but not in the cluster, was removed in another way, and the file must not grant it again.
 */
import { hash } from "node:crypto";
import { setupBaselineLevel } from "../../base/feature-level";
import type { MemberWith } from "../../member/member";
import { type Permission, Permission_Type } from "../../proto/gen/etcd/auth_pb";
import type { Issuer as StoredIssuer, Issuer_Rule } from "../../proto/gen/keelson/command_pb";
import { inByteOrder, rootName } from "../../state/auth/auth-table";
import { PermittedRanges } from "../../state/auth/permitted-ranges";
import { keyRange } from "../../state/mvcc/key-range";
import { type BaselineEntry, baselineKind } from "../../state/setup";
import { ruleText } from "../auth/oidc/identity";
import {
  existence,
  isPasswordHash,
  readBaseline,
  recordBaseline,
  releasePasswords,
  valuesOf,
  withHistory,
} from "./baseline-records";
import { objectText } from "./diff";
import type { Plan, SetupObject } from "./section";
import { declarationOf, permissionOf, permissionText, rangeText } from "./sections/roles";
import type { Setup } from "./setup";

type Issuer = NonNullable<Setup["issuers"]>[number];
type Rule = Pick<Issuer_Rule, "claim" | "value" | "user">;

/** The grants of one user, role or issuer. */
interface Grants<Grant> {
  readonly listed: readonly Grant[];
  /** Undefined if the cluster does not have the object. */
  readonly current: readonly Grant[] | undefined;
  /** The name in the cluster, if the file renames the object. */
  readonly currentName?: string | undefined;
  /** Set if it was deleted under another name. */
  readonly wasDeleted?: boolean;
  textOf(grant: Grant): string;
  /** Returns the key that identifies a grant within its user, role or issuer. */
  scopeOf(grant: Grant): string;
  accessOf(grant: Grant): Access;
}

type Access = readonly (Permission | typeof rootName)[];

/** Returns a function that tells whether some access grants nothing beyond `wide`. */
function within(wide: Access): (access: Access) => boolean {
  if (wide.includes(rootName)) return () => true;
  const checks = [Permission_Type.READ, Permission_Type.WRITE].map((ignored) => {
    const rangesOf = (access: Access) =>
      access.flatMap((one) =>
        one === rootName || one.permType === ignored ? [] : keyRange(one.key, one.rangeEnd),
      );
    const permitted = new PermittedRanges(rangesOf(wide));
    return (access: Access) => rangesOf(access).every((range) => permitted.covers(range));
  });
  return (access) => !access.includes(rootName) && checks.every((check) => check(access));
}

/** An issuer's settings, grouped if they only make sense together. Stored baselines depend on this order. */
const settingGroups = [
  ["url"],
  ["audience"],
  ["groupsClaim"],
  ["keys"],
  ["caFile"],
  ["bearerTokenFile"],
  ["clientId", "clientSecretFile", "clientSecretEnv"],
] as const;

const grantsPerTurn = 500;
const objectIdOf = (object: SetupObject): string => hash("sha256", objectText(object), "base64").slice(0, 12);
const grantIdOf = (text: string): string => hash("sha256", text, "base64").slice(0, 6);
const matchOf = ({ claim, value }: Rule): string => `${claim} ${value}`;
const grantTextOf = (rule: Rule): string => `rule ${ruleText(rule)}`;
const rulesOf = ({ rules }: Issuer): Rule[] =>
  rules.flatMap(({ user, ...match }) =>
    Object.entries(match).map(([claim, value]) => ({ claim, value, user })),
  );
const settingIdsOf = (issuer: Issuer): string[] =>
  settingGroups.map((group) => grantIdOf(JSON.stringify(group.map((field) => issuer[field]))));

/** Compares one version of the file with the baseline and the cluster. */
export class FileBaseline {
  /** Describes the access that the file lists, but does not grant again. */
  readonly removed: string[] = [];
  readonly #records;
  readonly #before: ReadonlyMap<string, BaselineEntry>;
  readonly #after = new Map<string, { id: string; grants?: string; settings?: string; password?: string }>();
  readonly #deletedUsers = new Set<string>();
  /** The ids of the users who have the listed password once the file is applied. */
  readonly #withListedPassword = new Set<string>();
  /** The grants of each object that the cluster has before the file is applied, but not afterwards. */
  readonly #undone = new Map<string, Set<string>>();
  #visited = 0;

  constructor(
    private readonly member: MemberWith<"state">,
    private readonly setup: Setup,
  ) {
    this.#records = member.state.namedRecords.list(baselineKind);
    this.#before = readBaseline(this.#records);
  }

  /** The values that were set once, so that the file must not set them again. */
  #known(...objects: SetupObject[]): Set<string> {
    return new Set(
      objects.flatMap((object) => {
        const { applied = [], ...entry } = this.#before.get(objectIdOf(object)) ?? {};
        return [...valuesOf(entry), ...applied];
      }),
    );
  }

  #accessOfRole(name: string): Access {
    if (name === rootName) return [rootName];
    const listed = this.setup.roles?.find((role) => role.name === name)?.permissions;
    return listed?.map(permissionOf) ?? this.member.state.auth.permissionsOf(name) ?? [];
  }

  #accessOfUser(name: string): Access {
    const found = this.setup.users?.find((one) => one.name === name) ?? this.member.state.auth.user(name);
    return found?.roles?.flatMap((role) => this.#accessOfRole(role)) ?? [];
  }

  /** Returns the setup without the removed access. */
  async compare(): Promise<Setup> {
    const { roles = [], users = [], issuers = [] } = this.setup;
    const { auth } = this.member.state;
    const kept: Required<Pick<Setup, "roles" | "users" | "issuers">> = { roles: [], users: [], issuers: [] };
    for (const { name, permissions: listed = [] } of roles) {
      const permissions = await this.#merge("role", name, {
        listed: listed.map(permissionOf),
        current: name === rootName ? [] : auth.permissionsOf(name),
        textOf: (one) => `permission ${permissionText(one)}`,
        scopeOf: rangeText,
        accessOf: (one) => [one],
      });
      if (permissions !== undefined)
        kept.roles.push({ name, permissions: permissions.flatMap(declarationOf) });
    }
    const existing = new Set([rootName, ...auth.roleNames(), ...kept.roles.map(({ name }) => name)]);
    for (const user of users) {
      const current = auth.user(user.name)?.roles;
      const granted = await this.#merge("user", user.name, {
        listed: user.roles ?? [],
        // Authentication cannot be enabled without root.
        current: user.name === rootName ? [rootName, ...(current ?? [])] : current,
        textOf: (name) => objectText({ kind: "role", name }),
        scopeOf: (name) => name,
        accessOf: (name) => this.#accessOfRole(name),
      });
      if (granted === undefined) this.#deletedUsers.add(user.name);
      else kept.users.push({ ...user, roles: inByteOrder(new Set(granted).intersection(existing)) });
    }
    for (const issuer of issuers) {
      const current = this.#storedIssuer(issuer);
      const rules = await this.#mergeRules(issuer, current);
      const merged = this.#mergeSettings(issuer, current);
      if (rules !== undefined)
        kept.issuers.push({
          ...merged,
          rules: rules.map(({ claim, value, user }) => ({ [claim]: value, user })),
        });
    }
    return { ...this.setup, ...kept, ...(this.#keepsAuthentication() && { authentication: true }) };
  }

  /** The file may have renamed it. */
  #storedIssuer(listed: Issuer): StoredIssuer | undefined {
    const { issuers } = this.member.state.auth;
    return (
      issuers.find(({ name }) => name === listed.name) ??
      issuers.find(({ url, audience }) => url === listed.url && audience === listed.audience)
    );
  }

  /** The file disables authentication only if its own value is known to have changed. */
  #keepsAuthentication(): boolean {
    const { authentication } = this.setup;
    const object = { kind: "authentication" };
    const [id, off] = [objectIdOf(object), grantIdOf("off")];
    this.#after.set(id, { id, grants: authentication === false ? off : "" });
    this.#undone.set(id, new Set([off]));
    if (authentication !== false || !this.member.state.auth.enabled) return false;
    if (this.#before.get(id)?.grants !== undefined && !this.#known(object).has(off)) return false;
    this.removed.push('"authentication: false"');
    return true;
  }

  /** A setting keeps its value in the cluster until the file's own value changes. */
  #mergeSettings(listed: Issuer, current: StoredIssuer | undefined): Issuer {
    const object = { kind: "issuer", name: listed.name };
    const ids = settingIdsOf(listed);
    this.#after.get(objectIdOf(object))!.settings = ids.join();
    if (current === undefined) return listed;
    const known = this.#known({ ...object, name: current.name });
    const replaced = settingGroups
      .filter((_, at) => known.has(at + ids[at]!))
      .flat()
      .filter((field) => listed[field] !== current[field]);
    for (const field of replaced) this.removed.push(`setting ${field} of ${objectText(object)}`);
    return { ...listed, ...Object.fromEntries(replaced.map((field) => [field, current[field]])) };
  }

  async #mergeRules(issuer: Issuer, current: StoredIssuer | undefined): Promise<Rule[] | undefined> {
    const rules = await this.#merge<Rule>("issuer", issuer.name, {
      listed: rulesOf(issuer),
      current: current?.rules,
      currentName: current?.name,
      wasDeleted: current === undefined && this.#hasDeletedTwin(issuer),
      textOf: grantTextOf,
      scopeOf: matchOf,
      accessOf: ({ user }) => this.#accessOfUser(user),
    });
    if (rules === undefined || current === undefined) return rules;
    await this.#keepPrecedence(rules, current);
    // A rule that the file does not list must not block the file if its user is deleted.
    for (const { user } of new Set(rules).intersection(new Set(current.rules))) this.#deletedUsers.add(user);
    return rules;
  }

  /** Whether the baseline has an issuer with this URL and audience that the cluster lacks. */
  #hasDeletedTwin(issuer: Issuer): boolean {
    const start = settingIdsOf(issuer).slice(0, 2).join();
    const existing = new Set(
      this.member.state.auth.issuers.map(({ name }) => objectIdOf({ kind: "issuer", name })),
    );
    return this.#before.values().some(({ id, settings }) => settings?.startsWith(start) && !existing.has(id));
  }

  /** The first match decides, so a rule that was put above a wider one has removed access. Puts it there in `rules` too. */
  async #keepPrecedence(rules: Rule[], { name, rules: current }: StoredIssuer): Promise<void> {
    const object = { kind: "issuer", name };
    if (!this.#known(object).has(existence)) return;
    const latest = [...valuesOf(this.#before.get(objectIdOf(object)))];
    const ids = await this.#idsOf(current, grantTextOf);
    const places = ids.map((id) => latest.indexOf(id));
    const byMatch = new Map(rules.map((rule) => [matchOf(rule), rule]));
    const merged = current.map((rule) => byMatch.get(matchOf(rule)));
    for (const [at, rule] of current.entries()) {
      const [own, place] = [merged[at], places[at]!];
      // The edit decides on a rule that it adds or changes.
      const isKnown = place >= 0;
      if (own === undefined ? isKnown : place < 0 ? own !== rule : own.user !== rule.user) continue;
      const overtaken = new Set(
        merged.filter((_, other) => other > at && (!isKnown || places[other]! < place)),
      );
      if (overtaken.size === 0) continue;
      await this.member.pause(1);
      const above = rules.slice(0, own && rules.indexOf(own)).filter((one) => overtaken.has(one));
      const narrowed = above.find(this.#narrowedBy(rule));
      if (narrowed === undefined) continue;
      if (own !== undefined) rules.splice(rules.indexOf(own), 1);
      rules.splice(rules.indexOf(above[0]!), 0, own ?? rule);
      this.#undone.get(objectIdOf(object))?.delete(ids[at]!);
      this.removed.push(`${grantTextOf(narrowed)} of ${objectText(object)} for ${matchOf(rule)}`);
    }
  }

  /** Returns a function that tells whether `rule` takes access away from a rule below it. */
  #narrowedBy(rule: Rule): (below: Rule) => boolean {
    const access = this.#accessOfUser(rule.user);
    return ({ claim, user }) => {
      const wider = this.#accessOfUser(user);
      // A token has only one subject and one email address.
      return (claim === "group" || claim !== rule.claim) && within(wider)(access) && !within(access)(wider);
    };
  }

  /** Returns the grants that the object should have, or undefined if it stays deleted. */
  async #merge<Grant>(
    kind: string,
    name: string,
    { listed, current, currentName = name, wasDeleted = false, textOf, scopeOf, accessOf }: Grants<Grant>,
  ): Promise<Grant[] | undefined> {
    const id = objectIdOf({ kind, name });
    const known = this.#known({ kind, name }, { kind, name: currentName });
    const listedIds = await this.#idsOf(listed, textOf);
    this.#after.set(id, { id, grants: listedIds.join("") });
    if (!known.has(existence) && !wasDeleted) return [...listed];
    const object = objectText({ kind, name });
    if (current === undefined) return void this.removed.push(object);
    const currentIds = await this.#idsOf(current, textOf);
    const removedIds = known.intersection(new Set(listedIds)).difference(new Set(currentIds));
    const { kept = [], removed = [] } = Object.groupBy(listed, (_, at) =>
      removedIds.has(listedIds[at]!) ? "removed" : "kept",
    );
    const undone = new Set(currentIds).difference(new Set(listedIds));
    const currentId = objectIdOf({ kind, name: currentName });
    // A renamed issuer loses all grants under its old name, so that they can return with that name.
    this.#undone.set(currentId, new Set(currentIds)).set(id, undone);
    if (removed.length === 0) return kept;
    // A grant may have been replaced with a narrower one. Dropping that too would lock its clients out.
    const latest = valuesOf(this.#before.get(currentId));
    const scopes = new Set(kept.map(scopeOf));
    // A rule can only replace one that matches the same tokens.
    const holderOf = (grant: Grant) => (kind === "issuer" ? scopeOf(grant) : "");
    const coveredBy = (grants: readonly Grant[]) => {
      const limits = new Map(
        Array.from(Map.groupBy(grants, holderOf), ([holder, all]) => [holder, within(all.flatMap(accessOf))]),
      );
      return (grant: Grant) => limits.get(holderOf(grant))?.(accessOf(grant)) === true;
    };
    const added = current.filter((grant, at) => !scopes.has(scopeOf(grant)) && !latest.has(currentIds[at]!));
    const narrower = new Map(added.filter(coveredBy(removed)).map((grant) => [scopeOf(grant), grant]));
    for (const keptId of await this.#idsOf([...narrower.values()], textOf)) undone.delete(keptId);
    const isWidened = coveredBy(added.filter((grant) => !narrower.has(scopeOf(grant))));
    const merged = listed.flatMap((grant, at) => {
      if (!removedIds.has(listedIds[at]!)) return [grant];
      const replacement = narrower.get(scopeOf(grant));
      // A grant that was only widened is still in effect. Any role covers an empty one, which proves nothing.
      if (!replacement && isWidened(grant) && (kind !== "user" || accessOf(grant).length > 0)) return [grant];
      this.removed.push(`${textOf(grant)} of ${object}`);
      return replacement ? [replacement] : [];
    });
    return [...new Set([...merged, ...narrower.values()])];
  }

  async #idsOf<Grant>(grants: readonly Grant[], textOf: (grant: Grant) => string): Promise<string[]> {
    const ids: string[] = [];
    for (const grant of grants) {
      if (++this.#visited % grantsPerTurn === 0) await this.member.pause(1);
      ids.push(grantIdOf(textOf(grant)));
    }
    return ids;
  }

  /** Like {@link compare}, but also compares the passwords, and records the file as the new baseline. */
  async plan(plan: Plan): Promise<Setup> {
    const setup = await this.compare();
    const { auth, featureLevel } = this.member.state;
    // A recovered cluster has a baseline before it has agreed on a feature level.
    if (featureLevel < setupBaselineLevel && this.#records.length === 0) return setup;
    plan.absentUsers = this.#deletedUsers;
    for (const name of await this.#comparePasswords(plan)) plan.keptPasswords.add(name);
    // A user who is dropped from the file and listed again must not get a replaced password back.
    for (const name of auth.userNames()) {
      if (++this.#visited % grantsPerTurn === 0) await this.member.pause(1);
      const id = objectIdOf({ kind: "user", name });
      const password = this.#before.get(id)?.password;
      if (password !== undefined && !this.#after.has(id)) this.#after.set(id, { id, password });
    }
    // Likewise, the rules of a dropped issuer must not pass for restrictions from outside the file when it is listed again.
    for (const { name } of auth.issuers) {
      const id = objectIdOf({ kind: "issuer", name });
      const { grants, settings } = this.#before.get(id) ?? {};
      const isListed = this.#after.has(id) || this.#undone.has(id);
      if (!isListed && grants !== undefined && settings !== undefined)
        this.#after.set(id, { id, grants, settings });
    }
    const entries = new Map(this.#before);
    for (const id of new Set([...entries.keys(), ...this.#after.keys()])) {
      const entry = this.#nextEntry(id);
      // What the file lists now is the last to be forgotten later.
      if (entry.grants !== undefined) entries.delete(id);
      entries.set(id, entry);
    }
    recordBaseline(plan, this.#records, [...entries.values()]);
    return setup;
  }

  /** The baseline entry of an object after the file is applied, with its history. */
  #nextEntry(id: string): BaselineEntry {
    const { former = [], applied = [], ...before } = this.#before.get(id) ?? { id };
    // A rollback may grant again only what the file itself has taken away.
    const granted = new Set([
      ...applied,
      ...valuesOf(before.grants === undefined ? {} : { grants: before.grants }),
    ]);
    const lasting = granted.difference(this.#undone.get(id) ?? new Set());
    const entry = withHistory(this.#after.get(id) ?? { id }, {
      former: [...former, ...valuesOf(before).difference(lasting)],
      applied: [...lasting],
    });
    return this.#withListedPassword.has(id) ? releasePasswords(entry) : entry;
  }

  /**
   * Whether the file would undo a later version: it lists a value that this has dropped, or lifts a restriction. It may
   * as well be a deliberate revert, so this is only for when no member can show which version an edit started from.
   */
  async isOutdated(plan: Plan): Promise<boolean> {
    if (this.#records.length === 0) return false;
    const merged = await this.compare();
    if (merged.authentication === false && this.member.state.auth.enabled) return true;
    for (const listed of this.#after.values())
      if (!valuesOf(listed).isDisjointFrom(this.#dropped(listed.id))) return true;
    for (const { name, password } of merged.users ?? [])
      if (password !== undefined && (await this.#isDroppedPassword(name, password, plan))) return true;
    for (const issuer of merged.issuers ?? []) if (await this.#liftsRestriction(issuer)) return true;
    return false;
  }

  /** The values that only earlier versions of the file have listed, and that `keelson apply` has not set since. */
  #dropped(id: string): Set<string> {
    const { former, applied } = this.#before.get(id) ?? {};
    return new Set(former).difference(new Set(applied));
  }

  async #isDroppedPassword(name: string, password: string, { passwords }: Plan): Promise<boolean> {
    const isAmong = async (values: ReadonlySet<string>): Promise<boolean> => {
      for (const one of [...values].filter(isPasswordHash))
        if (await passwords.matches(password, Buffer.from(one))) return true;
      return false;
    };
    const user = { kind: "user", name };
    // A password that came back has a second hash.
    return (await isAmong(this.#dropped(objectIdOf(user)))) && !(await isAmong(this.#known(user)));
  }

  /** Whether the cluster has a narrower rule above one of the issuer's rules, and the file does not. */
  async #liftsRestriction(issuer: Issuer): Promise<boolean> {
    const current = this.#storedIssuer(issuer)?.rules ?? [];
    const places = new Map(rulesOf(issuer).map((rule, at) => [matchOf(rule), at]));
    const placeOf = (rule: Rule): number => places.get(matchOf(rule)) ?? Infinity;
    for (const [at, rule] of current.entries()) {
      const overtaking = current.slice(at + 1).filter((below) => placeOf(below) < placeOf(rule));
      if (overtaking.length === 0) continue;
      await this.member.pause(1);
      if (overtaking.some(this.#narrowedBy(rule))) return true;
    }
    return false;
  }

  /** Adds what `keelson apply` sets to the history of an existing baseline. */
  async rememberApplied(plan: Plan): Promise<void> {
    if (this.#records.length === 0) return;
    await this.compare();
    await this.#comparePasswords(plan);
    const entries = new Map(this.#before);
    for (const [id, listed] of this.#after) {
      const before = entries.get(id) ?? { id };
      const entry = withHistory(before, { applied: [...(before.applied ?? []), ...valuesOf(listed)] });
      const setsFilePassword = listed.password !== undefined && listed.password === before.password;
      entries.set(id, setsFilePassword ? releasePasswords(entry) : entry);
    }
    recordBaseline(plan, this.#records, [...entries.values()]);
  }

  /** Finds a hash for each listed password. Returns the users for whom that password was set once, and then replaced. */
  async #comparePasswords({ passwords }: Plan): Promise<string[]> {
    const replaced: string[] = [];
    for (const { name, password } of this.setup.users ?? []) {
      if (password === undefined) continue;
      const entry = this.#after.get(objectIdOf({ kind: "user", name }))!;
      const known = this.#known({ kind: "user", name });
      const current = this.member.state.auth.user(name)?.password;
      const isCurrent = current !== undefined && (await passwords.matches(password, current));
      for (const one of [...known].filter(isPasswordHash))
        if (entry.password === undefined && (await passwords.matches(password, Buffer.from(one))))
          entry.password = one;
      if (entry.password !== undefined && current !== undefined && !isCurrent) replaced.push(name);
      else if (!this.#deletedUsers.has(name)) this.#withListedPassword.add(entry.id);
      entry.password ??= isCurrent ? Buffer.from(current).toString() : await passwords.hash(name, password);
    }
    return replaced;
  }
}
