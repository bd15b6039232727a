/** Merges each object of a setup file with the cluster's state, using the functions in `rules/`. Does not modify the cluster. */
import type { MemberWith } from "../../member/member";
import type { Issuer as StoredIssuer } from "../../proto/gen/keelson/command_pb";
import { rootName } from "../../state/auth/auth-table";
import type { BaselineEntry } from "../../state/setup";
import { objectText } from "./diff";
import type { Access } from "./rules/access";
import {
  type Baseline,
  existence,
  isGrantId,
  knownValues,
  objectIdOf,
  valueIdOf,
  valuesOf,
} from "./rules/baseline";
import { authenticationOffId, keepsAuthentication } from "./rules/credentials";
import {
  matchOf,
  permissionGrants,
  permissionsToMerge,
  roleGrants,
  rolesToMerge,
  type Rule,
  ruleGrants,
  withoutDeletedRoles,
} from "./rules/grant-kinds";
import {
  addsAfterRemoval,
  canDelayEdit,
  chooseObjectAction,
  type GrantKind,
  type Identified,
  mergeGrants,
} from "./rules/grants";
import { findIssuer, replacedSettings, rulesOf, settingIdsOf, wasDeletedUnderAnyName } from "./rules/issuers";
import { describeClusterRules, keepRestriction, overtakenBy } from "./rules/precedence";
import type { SetupObject } from "./section";
import type { Wanted as ListedIssuer } from "./sections/issuers";
import { declarationOf, permissionOf } from "./sections/roles";
import type { Setup } from "./setup";
import { isCopied } from "./standby";

type Roles = NonNullable<Setup["roles"]>;
type Users = NonNullable<Setup["users"]>;

/** A large file has so many grants that hashing them at once would block the event loop. */
const hashesPerTurn = 500;

/** The grants of one user, role or issuer. */
interface ObjectGrants<Grant> {
  readonly inFile: readonly Grant[];
  /** Undefined if the cluster does not have the object. */
  readonly inCluster: readonly Grant[] | undefined;
  /** The name in the cluster, if the file renames the object. */
  readonly storedName?: string | undefined;
  /** Set if the object was deleted, possibly under another name. */
  readonly wasDeleted?: boolean;
}

/** One merge of one version of the file. The public fields are complete once {@link run} has resolved. */
export class FileMerge {
  /** Describes the access that the file lists, but does not grant again. */
  readonly withheld: string[] = [];
  /** Describes the objects that lack a known grant, and to which the file would add access. */
  readonly extendedAfterRemoval: string[] = [];
  /** Describes the objects that make this file wait, or that can make an edit of the version in effect wait. */
  readonly delayingEdits: string[] = [];
  /** What the file lists, by object id. */
  readonly listed = new Map<string, BaselineEntry>();
  /** By object id, the grants that the cluster has before the file is applied, but not afterwards. */
  readonly revoked = new Map<string, Set<string>>();
  /** Users that may not exist: deleted or copied users that the file lists, and the users of issuer rules added outside the file. */
  readonly possiblyAbsentUsers = new Set<string>();
  #hashCount = 0;

  constructor(
    private readonly member: MemberWith<"state">,
    private readonly setup: Setup,
    private readonly baseline: Baseline,
  ) {}

  /** Whether a standby copies the object from its source. The merge adds it to {@link listed}, but does not change it. */
  isCopied(object: SetupObject): boolean {
    return isCopied(object, this.member.state, this.setup);
  }

  /** Returns the setup without the removed access. Passwords are not compared, because that is slow. */
  async run(): Promise<Setup> {
    const roles = await this.#mergeRoles();
    const users = await this.#mergeUsers(roles);
    const issuers = await this.#mergeIssuers();
    const { authentication: _listed, ...others } = this.setup;
    return { ...others, roles, users, issuers, ...this.#mergeAuthentication() };
  }

  readonly #accessOfRole = (name: string): Access => {
    if (name === rootName) return [rootName];
    const listed = this.setup.roles?.find((role) => role.name === name)?.permissions;
    return listed?.map(permissionOf) ?? this.member.state.auth.permissionsOf(name) ?? [];
  };

  readonly accessOfUser = (name: string): Access => {
    const user = this.setup.users?.find((one) => one.name === name) ?? this.member.state.auth.user(name);
    return user?.roles?.flatMap(this.#accessOfRole) ?? [];
  };

  async #mergeRoles(): Promise<Roles> {
    const { auth } = this.member.state;
    const roles: Roles = [];
    for (const { name, permissions = [] } of this.setup.roles ?? []) {
      const granted = await this.#mergeObject({ kind: "role", name }, permissionGrants, {
        inFile: permissions.map(permissionOf),
        inCluster: permissionsToMerge(name, auth.permissionsOf(name)),
      });
      if (granted !== undefined) roles.push({ name, permissions: granted.flatMap(declarationOf) });
    }
    return roles;
  }

  async #mergeUsers(mergedRoles: Roles): Promise<Users> {
    const { auth } = this.member.state;
    const existingRoles = new Set([rootName, ...auth.roleNames(), ...mergedRoles.map(({ name }) => name)]);
    const users: Users = [];
    for (const user of this.setup.users ?? []) {
      const { name, roles = [] } = user;
      const granted = await this.#mergeObject({ kind: "user", name }, roleGrants(this.#accessOfRole), {
        inFile: roles,
        inCluster: rolesToMerge(name, auth.user(name)?.roles),
      });
      if (granted === undefined) this.possiblyAbsentUsers.add(name);
      else users.push({ ...user, roles: withoutDeletedRoles(granted, existingRoles) });
    }
    return users;
  }

  async #mergeIssuers(): Promise<ListedIssuer[]> {
    const issuers: ListedIssuer[] = [];
    for (const issuer of this.setup.issuers ?? []) {
      const stored = findIssuer(issuer, this.member.state.auth.issuers);
      const rules = await this.#mergeRules(issuer, stored);
      const merged = this.#mergeSettings(issuer, stored);
      if (rules === undefined) continue;
      // A standby may not have copied the source's users yet, and does not start to while it waits for its file.
      if (this.member.state.standby.active) for (const { user } of rules) this.possiblyAbsentUsers.add(user);
      issuers.push({ ...merged, rules: rules.map(({ claim, value, user }) => ({ [claim]: value, user })) });
    }
    return issuers;
  }

  async #mergeRules(issuer: ListedIssuer, stored: StoredIssuer | undefined): Promise<Rule[] | undefined> {
    const object = { kind: "issuer", name: issuer.name };
    const granted = await this.#mergeObject(object, ruleGrants(this.accessOfUser), {
      inFile: rulesOf(issuer),
      inCluster: stored?.rules,
      storedName: stored?.name,
      wasDeleted: wasDeletedUnderAnyName(issuer, this.member.state.auth.issuers, this.baseline),
    });
    if (granted === undefined || stored === undefined) return granted;
    const rules = await this.#keepRestrictions(granted, stored);
    // An issuer rule that was added outside the file may name a deleted user. That must not cause the file to be rejected.
    const keptFromCluster = new Set(rules).intersection(new Set(stored.rules));
    for (const { user } of keptFromCluster) this.possiblyAbsentUsers.add(user);
    return rules;
  }

  async #keepRestrictions(granted: Rule[], stored: StoredIssuer): Promise<Rule[]> {
    const object = { kind: "issuer", name: stored.name };
    const id = objectIdOf(object);
    if (!this.#knownValues(id).has(existence)) return granted;
    const kind = ruleGrants(this.accessOfUser);
    const identified = await this.#identify(stored.rules, kind);
    const inCluster = describeClusterRules(identified, valuesOf(this.baseline.get(id)), granted);
    let rules = granted;
    for (const [position, upper] of inCluster.entries()) {
      const overtaken = overtakenBy(upper, inCluster.slice(position + 1));
      if (overtaken.length === 0) continue;
      await this.member.pause(1);
      const kept = keepRestriction(rules, upper, overtaken, this.accessOfUser);
      if (kept === undefined) continue;
      rules = kept.rules;
      this.revoked.get(id)?.delete(upper.id);
      this.withheld.push(
        `${kind.textOf(kept.restricted)} of ${objectText(object)} for ${matchOf(upper.rule)}`,
      );
    }
    return rules;
  }

  #mergeSettings(issuer: ListedIssuer, stored: StoredIssuer | undefined): ListedIssuer {
    const object = { kind: "issuer", name: issuer.name };
    this.noteListed(objectIdOf(object), { settings: settingIdsOf(issuer).join() });
    if (stored === undefined) return issuer;
    const known = this.#knownValues(objectIdOf({ ...object, name: stored.name }));
    const replaced = replacedSettings(issuer, stored, known);
    for (const setting of replaced) this.withheld.push(`setting ${setting} of ${objectText(object)}`);
    return { ...issuer, ...Object.fromEntries(replaced.map((setting) => [setting, stored[setting]])) };
  }

  /** Returns the setting to apply, if any. */
  #mergeAuthentication(): Pick<Setup, "authentication"> {
    const inFile = this.setup.authentication;
    const id = objectIdOf({ kind: "authentication" });
    this.noteListed(id, { grants: inFile === false ? authenticationOffId : "" });
    // Record `authentication: false` as revoked when the file omits it, so that a later edit can set it again.
    this.revoked.set(id, new Set([authenticationOffId]));
    if (inFile === undefined || this.isCopied({ kind: "authentication" })) return {};
    const isEnabled = this.member.state.auth.enabled;
    if (!keepsAuthentication({ inFile, isEnabled, entry: this.baseline.get(id) }))
      return { authentication: inFile };
    this.withheld.push('"authentication: false"');
    return { authentication: true };
  }

  /** Returns the grants that the object should have, or undefined if it stays deleted or is copied. */
  async #mergeObject<Grant>(
    object: Required<SetupObject>,
    kind: GrantKind<Grant>,
    grants: ObjectGrants<Grant>,
  ): Promise<Grant[] | undefined> {
    const id = objectIdOf(object);
    const storedId = objectIdOf({ ...object, name: grants.storedName ?? object.name });
    const knownIds = this.#knownValues(id).union(this.#knownValues(storedId));
    const inFile = await this.#identify(grants.inFile, kind);
    this.noteListed(id, { grants: inFile.map((one) => one.id).join("") });
    if (this.isCopied(object)) return undefined;

    const action = chooseObjectAction({
      isKnown: knownIds.has(existence) || grants.wasDeleted === true,
      isInCluster: grants.inCluster !== undefined,
    });
    if (action === "take-from-file") return [...grants.inFile];
    const name = objectText(object);
    if (action === "keep-deleted") {
      this.withheld.push(name);
      return undefined;
    }

    const inCluster = await this.#identify(grants.inCluster!, kind);
    const previousIds = valuesOf(this.baseline.get(storedId));
    const narrowerForms = grants.inCluster!.flatMap((grant) => kind.narrowerFormsOf?.(grant) ?? []);
    const widenedIds = new Set((await this.#identify(narrowerForms, kind)).map((one) => one.id));
    const knownGrantIds = new Set(knownIds.values().filter(isGrantId));
    const facts = { inFile, inCluster, previousIds, knownIds: knownGrantIds, widenedIds };
    const merged = mergeGrants(facts, kind);
    const isExtended = addsAfterRemoval(facts, merged, kind);
    if (isExtended) this.extendedAfterRemoval.push(name);
    // An object that only `keelson apply` manages lacks every grant that the command has ever revoked.
    const isInPreviousFile = previousIds.has(existence);
    if (isExtended || (isInPreviousFile && canDelayEdit(facts, merged))) this.delayingEdits.push(name);
    const { granted, withheld, revokedIds } = merged;
    // When an issuer is renamed, record its rules as revoked under the old name. Otherwise, reverting the rename could treat
    // them as removed outside the file, and would not grant them.
    if (storedId !== id) this.revoked.set(storedId, new Set(inCluster.map((one) => one.id)));
    this.revoked.set(id, revokedIds);
    for (const grant of withheld) this.withheld.push(`${kind.textOf(grant)} of ${name}`);
    return granted;
  }

  /** Adds fields to the object's entry in {@link listed}. */
  noteListed(id: string, fields: Pick<BaselineEntry, "grants" | "settings" | "password">): void {
    this.listed.set(id, { id, ...this.listed.get(id), ...fields });
  }

  #knownValues(id: string): Set<string> {
    return knownValues(this.baseline.get(id));
  }

  /** Returns the object ids of all users in the cluster. */
  storedUserIds(): Promise<string[]> {
    return this.#hashInTurns(this.member.state.auth.userNames(), (name) =>
      objectIdOf({ kind: "user", name }),
    );
  }

  #identify<Grant>(grants: readonly Grant[], { textOf }: GrantKind<Grant>): Promise<Identified<Grant>[]> {
    return this.#hashInTurns(grants, (grant) => ({ grant, id: valueIdOf(textOf(grant)) }));
  }

  async #hashInTurns<Item, Hashed>(items: readonly Item[], hash: (item: Item) => Hashed): Promise<Hashed[]> {
    const hashed: Hashed[] = [];
    for (const item of items) {
      if (++this.#hashCount % hashesPerTurn === 0) await this.member.pause(1);
      hashed.push(hash(item));
    }
    return hashed;
  }
}
