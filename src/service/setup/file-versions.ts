/** Records which version of the setup file each member has, and collects the inputs for `rules/versions.ts`. */
import { createHash } from "node:crypto";
import { hex16 } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { storedSchedule } from "../../state/backup-records";
import { rootName } from "../../state/auth/auth-table";
import { storedRestores } from "../../state/restore/restores";
import {
  appliedFilesKind,
  appliedFilesName,
  baselineKind,
  replacedUsersKind,
  replacedUsersName,
} from "../../state/setup";
import { FileBaseline } from "./file-baseline";
import { listsEarlierRecipients } from "./rules/outdated";
import { reasonToWait } from "./rules/restored";
import type { FileFacts } from "./rules/versions";
import { Plan } from "./section";
import { withLogInterval } from "./sections/backup";
import { planSetup, type Setup } from "./setup";
import { copiedUsersOf } from "./standby";

type Host = MemberWith<"state">;

/** The record's keys for the version in effect, and for the file of a later `keelson apply`. The others are member ids. */
const inEffectKey = "latest";
const commandKey = "command";

/** Which version each member has, as the record says. Versions are salted hashes of a file's content. */
export class FileVersions {
  readonly #stored: Readonly<Record<string, string>>;
  readonly #recordVersion: number;
  readonly #id: string;

  constructor(private readonly member: Host) {
    const record = member.state.namedRecords.get(appliedFilesKind, appliedFilesName);
    this.#stored = record?.value ?? {};
    this.#recordVersion = record?.version ?? 0;
    this.#id = hex16(member.id);
  }

  get hasOwn(): boolean {
    return this.#id in this.#stored;
  }

  get isUpToDate(): boolean {
    return this.#isUpToDate(this.#id);
  }

  /** Whether another version has taken effect since this member's file was recorded. */
  get isBehind(): boolean {
    return inEffectKey in this.#stored && !this.#isUpToDate(this.#id);
  }

  get upToDateMembers(): string[] {
    return this.member.state.cluster
      .members()
      .filter(({ ID }) => this.#isUpToDate(hex16(ID)))
      .map(({ ID, name }) => name || hex16(ID))
      .toSorted();
  }

  #isUpToDate(id: string): boolean {
    return id in this.#stored && this.#stored[id] === this.#stored[inEffectKey];
  }

  async factsOf(setup: Setup, plan: Plan): Promise<FileFacts> {
    const equal = await this.#equalTo(setup, plan);
    const [own, inEffect] = [this.#stored[this.#id], this.#stored[inEffectKey]];
    const { upToDateMembers } = this;
    const isOutdated = upToDateMembers.length === 0 && (await undoesLaterFile(setup, plan));
    const extendedAfterRemoval = await new FileBaseline(this.member, setup).extendedAfterRemoval();
    // A restore drops the whole record. Releases up to 0.5.0 recorded the members' files, but no version in effect.
    const mayFollowRestore = Object.keys(this.#stored).length === 0;
    return {
      extendedAfterRemoval,
      isInEffect: inEffect !== undefined && equal.includes(inEffect),
      isUnchanged: own === undefined ? equal.length > 0 : equal.includes(own),
      isFromCommand: await this.#matches(commandKey, setup, plan),
      upToDateMembers,
      wasUpToDate: this.isUpToDate,
      isOutdated,
      undoesRestore:
        mayFollowRestore &&
        !isOutdated &&
        (extendedAfterRemoval.length > 0 || (await undoesRestore(setup, plan))),
      lacksAuthentication: lacksAuthentication(setup, this.member),
    };
  }

  /**
   * Records the file as this member's, and changes no other member's entry. A file that replaces the version in effect gets
   * a new hash, even if it is a revert: a member that was down meanwhile may have the reverted edit on its disk.
   */
  async record(setup: Setup, plan: Plan, { takesEffect }: { readonly takesEffect: boolean }): Promise<void> {
    const equal = await this.#equalTo(setup, plan);
    const isNewVersion = takesEffect && equal[0] !== this.#stored[inEffectKey];
    const known = isNewVersion ? undefined : equal[0];
    const hash = known ?? (await plan.passwords.hash(this.#id, digestOf(setup)));
    const keys = new Set([inEffectKey, ...this.member.state.cluster.members().map(({ ID }) => hex16(ID))]);
    if (!takesEffect) keys.add(commandKey);
    const kept = Object.entries(this.#stored).filter(([key]) => keys.has(key));
    const value = {
      ...Object.fromEntries(kept),
      [this.#id]: hash,
      ...(takesEffect && { [inEffectKey]: hash }),
    };
    // The entry of a removed member alone is no reason to write: it identifies the file when that member is repaired.
    const hasChanged = Object.entries(value).some(([key, one]) => this.#stored[key] !== one);
    if (takesEffect || hasChanged)
      plan.record(appliedFilesKind, appliedFilesName, value, this.#recordVersion);
    if (takesEffect && hasUncomparedUsers(this.member))
      plan.record(replacedUsersKind, replacedUsersName, undefined);
  }

  /** Records the file of `keelson apply`. It may have only a part of the setup, so it takes effect only once a member has it. */
  async recordCommand(setup: Setup, plan: Plan): Promise<void> {
    const isRecorded = await this.#matches(
      commandKey in this.#stored ? commandKey : inEffectKey,
      setup,
      plan,
    );
    if (isRecorded || !(inEffectKey in this.#stored)) return;
    const digest = commandDigestOf(setup);
    const value = { ...this.#stored, [commandKey]: await plan.passwords.hash(commandKey, digest) };
    plan.record(appliedFilesKind, appliedFilesName, value, this.#recordVersion);
  }

  async #matches(key: string, setup: Setup, plan: Plan): Promise<boolean> {
    const digest = key === commandKey ? commandDigestOf : digestOf;
    return key in this.#stored && isHashOf(this.#stored[key]!, setup, plan, digest);
  }

  /** The stored hashes of files with this content. That of the version in effect comes first. */
  async #equalTo(setup: Setup, plan: Plan): Promise<string[]> {
    const equal: string[] = [];
    for (const hash of new Set([this.#stored[inEffectKey], ...Object.values(this.#stored)]))
      if (hash !== undefined && (await isHashOf(hash, setup, plan, digestOf))) equal.push(hash);
    return equal;
  }
}

export function lacksAuthentication(setup: Setup, member: Host): boolean {
  return setup.authentication === true && !member.state.auth.enabled;
}

/** The digest covers passwords, so it is stored like one. */
function digestOf(setup: Setup): string {
  return createHash("sha256").update(JSON.stringify(setup)).digest("base64");
}

/** Hashes from before release 0.9.0 have an omitted log interval as "off". Omitting it changes nothing, so that is no edit. */
async function isHashOf(
  hash: string,
  setup: Setup,
  { passwords }: Plan,
  digest: typeof digestOf,
): Promise<boolean> {
  const withOff = setup.backup && { ...setup, backup: withLogInterval(setup.backup, "off") };
  for (const one of new Set([digest(setup), digest(withOff ?? setup)]))
    if (await passwords.matches(one, Buffer.from(hash))) return true;
  return false;
}

/** Differs from {@link digestOf}, so that no release takes the command's hash for that of a member. */
const commandDigestOf = (setup: Setup): string => `${commandKey} ${digestOf(setup)}`;

/** Whether the cluster has users other than a root user without a password. */
export function hasOwnUsers({ state: { auth } }: Host): boolean {
  return auth.userNames().some((name) => name !== rootName || auth.user(name)!.password.length > 0);
}

/** Whether the users were replaced, and no file has been compared with them. A standby leaves that to its promotion. */
function hasUncomparedUsers({ state }: Host): boolean {
  const isReplaced = state.namedRecords.get(replacedUsersKind, replacedUsersName) !== undefined;
  return isReplaced && copiedUsersOf(state) === "none";
}

function hasRestoredUsers(member: Host): boolean {
  if (hasUncomparedUsers(member)) return true;
  // Below feature level 8, only the restore's own record shows it, until that is deleted.
  return storedRestores(member.state.namedRecords).some(
    ({ restore }) => restore.withUsers && restore.done !== undefined && restore.reset === undefined,
  );
}

/** Plans the file without committing it. */
async function undoesRestore(setup: Setup, { member, passwords, keptPasswords }: Plan): Promise<boolean> {
  const { namedRecords, lineage } = member.state;
  const isReason = reasonToWait({
    hasBaseline: namedRecords.count(baselineKind) > 0,
    isRecovered: lineage !== undefined && lineage.isOnlyForced !== true,
    hasRestoredUsers: hasRestoredUsers(member),
    hasOwnUsers: hasOwnUsers(member),
  });
  if (isReason === undefined) return false;
  const trial = new Plan(member, passwords, false);
  trial.renamesIssuers = true;
  for (const name of keptPasswords) trial.keptPasswords.add(name);
  const { backup: _backup, ...others } = await new FileBaseline(member, setup).plan(trial);
  await planSetup(others, trial);
  return trial.changes.some(isReason);
}

async function undoesLaterFile(setup: Setup, plan: Plan): Promise<boolean> {
  const recipients = setup.backup?.recipients;
  if (recipients !== undefined) {
    const checksums = storedSchedule(plan.member.state.namedRecords)?.fileRecipients ?? [];
    if (listsEarlierRecipients(recipients, checksums)) return true;
  }
  return new FileBaseline(plan.member, setup).isOutdated(plan);
}
