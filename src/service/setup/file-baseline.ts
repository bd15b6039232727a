/** Reads the baseline, compares a setup with it, and records the new baseline. See `rules/baseline.ts`. */
import { setupBaselineLevel } from "../../base/feature-level";
import type { MemberWith } from "../../member/member";
import { baselineKind } from "../../state/setup";
import { type BaselineRecords, readBaseline, recordBaseline } from "./baseline-records";
import { FileMerge } from "./file-merge";
import type { PasswordHashes } from "./password-hashes";
import { type Baseline, isPasswordHash, knownValues, objectIdOf } from "./rules/baseline";
import { keepsReplacedPassword, listedNoPassword, type PasswordFacts } from "./rules/credentials";
import { baselineAfterCommand, baselineAfterFile } from "./rules/history";
import { findIssuer, rulesOf } from "./rules/issuers";
import {
  demotedRules,
  disablesAuthentication,
  droppedValues,
  isDroppedPassword,
  listsDroppedValue,
} from "./rules/outdated";
import { restrictedBy } from "./rules/precedence";
import type { Plan, SetupObject } from "./section";
import type { Setup } from "./setup";

/** Compares one version of the file with the baseline and the cluster. Create a new instance for each method call. */
export class FileBaseline {
  readonly #records: BaselineRecords;
  readonly #baseline: Baseline;
  readonly #merge: FileMerge;

  constructor(
    private readonly member: MemberWith<"state">,
    private readonly setup: Setup,
  ) {
    this.#records = member.state.namedRecords.list(baselineKind);
    this.#baseline = readBaseline(this.#records);
    this.#merge = new FileMerge(member, setup, this.#baseline);
  }

  /** Describes the access that the file lists, but does not grant again. */
  get removed(): readonly string[] {
    return this.#merge.withheld;
  }

  /** Describes the objects to which an edit cannot add access without waiting. Call {@link compare} first. */
  get delayingEdits(): readonly string[] {
    return this.#merge.delayingEdits;
  }

  /** Describes the objects that lack a known grant, and to which the file would add access. */
  async extendedAfterRemoval(): Promise<readonly string[]> {
    if (this.#records.length > 0) await this.compare();
    return this.#merge.extendedAfterRemoval;
  }

  /** Returns the setup without the removed access. */
  compare(): Promise<Setup> {
    return this.#merge.run();
  }

  /** Like {@link compare}, but also compares the passwords, and records the file as the new baseline. */
  async plan(plan: Plan): Promise<Setup> {
    const merged = await this.compare();
    const { auth, featureLevel } = this.member.state;
    // A recovered cluster has a baseline before it has agreed on a feature level.
    if (featureLevel < setupBaselineLevel && this.#records.length === 0) return merged;
    const { listed, revoked, possiblyAbsentUsers } = this.#merge;
    plan.absentUsers = possiblyAbsentUsers;
    const usersWithListedPassword = new Set<string>();
    for (const [name, facts] of await this.#comparePasswords(plan)) {
      if (this.#merge.isCopied({ kind: "user", name })) continue;
      if (keepsReplacedPassword(facts)) plan.keptPasswords.add(name);
      else if (!possiblyAbsentUsers.has(name))
        usersWithListedPassword.add(objectIdOf({ kind: "user", name }));
    }
    for (const { name, password } of merged.users ?? []) {
      const hasAddedPassword = password === undefined && (auth.user(name)?.password.length ?? 0) > 0;
      if (hasAddedPassword && listedNoPassword(this.#baseline.get(objectIdOf({ kind: "user", name }))))
        plan.keptPasswords.add(name);
    }
    const entries = baselineAfterFile(this.#baseline, {
      listed,
      revoked,
      usersWithListedPassword,
      usersInCluster: await this.#merge.storedUserIds(),
      issuersInCluster: auth.issuers.map(({ name }) => objectIdOf({ kind: "issuer", name })),
    });
    recordBaseline(plan, this.#records, entries);
    return merged;
  }

  /**
   * Returns the existing users whose password is not the listed one. The file must be the version in effect, because a user
   * who has the baseline's hash is not compared. `passwords` should outlive the call, so that others are compared only once.
   */
  async usersWithOtherPassword(passwords: PasswordHashes): Promise<SetupObject[]> {
    const found: SetupObject[] = [];
    for (const { name, password } of this.setup.users ?? []) {
      const user = { kind: "user", name };
      const stored = this.member.state.auth.user(name)?.password;
      if (stored === undefined || this.#merge.isCopied(user)) continue;
      if (Buffer.from(stored).toString() === this.#baseline.get(objectIdOf(user))?.password) continue;
      const isListed =
        password === undefined ? stored.length === 0 : await passwords.matches(password, stored);
      if (!isListed) found.push(user);
    }
    return found;
  }

  /** Adds what `keelson apply` sets to the history of an existing baseline. */
  async rememberApplied(plan: Plan): Promise<void> {
    if (this.#records.length === 0) return;
    await this.compare();
    await this.#comparePasswords(plan);
    recordBaseline(plan, this.#records, baselineAfterCommand(this.#baseline, this.#merge.listed));
  }

  /** Adds a hash of each password in the file to the new baseline. Returns the comparison results by user name. */
  async #comparePasswords(plan: Plan): Promise<Map<string, PasswordFacts>> {
    const facts = new Map<string, PasswordFacts>();
    for (const { name, password } of this.setup.users ?? []) {
      if (password === undefined) continue;
      const id = objectIdOf({ kind: "user", name });
      const stored = this.member.state.auth.user(name)?.password;
      const userExists = stored !== undefined;
      const isCurrent = userExists && (await plan.passwords.matches(password, stored));
      const currentHash = isCurrent ? Buffer.from(stored).toString() : undefined;
      const knownHash = await findHash(password, knownValues(this.#baseline.get(id)), plan);
      // Hashes are salted, so a new hash of the same password would change the baseline.
      const hash = knownHash ?? currentHash ?? (await plan.passwords.hash(name, password));
      this.#merge.noteListed(id, { password: hash });
      facts.set(name, { isKnown: knownHash !== undefined, userExists, isCurrent });
    }
    return facts;
  }

  /** Whether the file would undo access changes made by a later version. See `rules/outdated.ts` for the checks. */
  async isOutdated(plan: Plan): Promise<boolean> {
    if (this.#records.length === 0) return false;
    const merged = await this.compare();
    return (
      disablesAuthentication(merged, this.member.state.auth.enabled) ||
      listsDroppedValue(this.#merge.listed, this.#baseline) ||
      (await this.#listsDroppedPassword(merged, plan)) ||
      (await this.#liftsRestriction(merged))
    );
  }

  async #listsDroppedPassword({ users = [] }: Setup, plan: Plan): Promise<boolean> {
    for (const { name, password } of users) {
      if (password === undefined) continue;
      const entry = this.#baseline.get(objectIdOf({ kind: "user", name }));
      const matchesDropped = (await findHash(password, droppedValues(entry), plan)) !== undefined;
      // Each comparison is slow, so the known hashes are only tried if they can make a difference.
      if (!matchesDropped) continue;
      const matchesKnown = (await findHash(password, knownValues(entry), plan)) !== undefined;
      if (isDroppedPassword({ matchesDropped, matchesKnown })) return true;
    }
    return false;
  }

  async #liftsRestriction({ issuers = [] }: Setup): Promise<boolean> {
    for (const issuer of issuers) {
      const inCluster = findIssuer(issuer, this.member.state.auth.issuers)?.rules ?? [];
      for (const { rule, overtaking } of demotedRules(inCluster, rulesOf(issuer))) {
        await this.member.pause(1);
        if (overtaking.some(restrictedBy(rule, this.#merge.accessOfUser))) return true;
      }
    }
    return false;
  }
}

/** Returns the first of the baseline's `values` that is a hash of the password. */
async function findHash(
  password: string,
  values: ReadonlySet<string>,
  { passwords }: Plan,
): Promise<string | undefined> {
  for (const hash of [...values].filter(isPasswordHash))
    if (await passwords.matches(password, Buffer.from(hash))) return hash;
  return undefined;
}
