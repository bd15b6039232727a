/** Applies `--apply-file` when a member starts, and holds clients back until then. `README.md` explains the rules. */
import { createHash } from "node:crypto";
import { ownCall } from "../../api/plain-call";
import { type Condition, failed, notChecked, overdue, verified, warning } from "../../base/domain/condition";
import { isRefusal, messageOf, refuse } from "../../base/errors";
import { digestLevel, hardeningLevel } from "../../base/feature-level";
import { hex16 } from "../../base/ids";
import type { Logger } from "../../base/log";
import { shortened } from "../../base/text/format";
import type { MemberWith } from "../../member/member";
import { rootName } from "../../state/auth/auth-table";
import { storedRecipients } from "../../state/backup-records";
import { appliedFilesKind, appliedFilesName, baselineKind } from "../../state/setup";
import { changeText, objectText } from "./diff";
import { BadSetup } from "./field";
import { FileBaseline } from "./file-baseline";
import { planGranted } from "./granted-access";
import type { Plan } from "./section";
import { noteFileRecipients, planFileBackup } from "./sections/backup";
import { issuersLevel } from "./sections/issuers";
import { planSetup, type Setup, applyFileWarnings, unknownPassword } from "./setup";
import type { SetupService } from "./setup-service";

type Host = MemberWith<"cluster" | "conditions" | "state">;

const retryMs = 500;
const pollMs = 20;
const followRetryMs = 5_000;
/** How long attempts may fail for a reason that is usually temporary. */
const patienceMs = 30_000;
const conditionName = "setup-file";
const correctIt = "Correct the file, and restart this member.";

/** What the file contains now. Neither field is set if it cannot be read again, because it is a pipe. */
export interface FileOnDisk {
  readonly setup?: Setup | undefined;
  readonly problem?: string | undefined;
}

const listOf = (texts: readonly string[]): string => shortened(texts.join(", "), 300);

class ChangesPending extends Error {}
class PasswordsUnknown extends Error {}

interface StartupParts {
  readonly member: Host;
  readonly service: SetupService;
  readonly log: Logger;
  readonly path: string;
  readonly setup: Setup;
  readonly onDisk: () => FileOnDisk | undefined;
}

export class StartupApply {
  /** The version of the file that the cluster is known to have applied. */
  #applied: Setup | undefined;
  /** Why the file from the start is not applied. */
  #unapplied = notChecked(conditionName, "The setup file is being applied.");
  #failingSinceMs: number | undefined;
  /** Why a later version of the file is not applied, and the versions of the state that it was compared with. */
  #changed: { readonly setup: Setup; readonly versions: string; readonly condition: Condition } | undefined;
  /** The access that the applied file lists, but that was removed from the cluster. */
  #removed: { readonly setup: Setup; readonly versions: string; readonly list: string } | undefined;
  /** Why the last attempt failed. */
  #problem: string | undefined;
  /** Whether the last attempt failed although the member could have served clients. */
  #isWaitingPointless = false;
  #isRemembered = false;

  /** Starts applying, retries until it succeeds, and then follows the file until the member stops. */
  constructor(private readonly parts: StartupParts) {
    for (const text of applyFileWarnings(parts.setup)) parts.log.warn(text, { file: parts.path });
    parts.service.access.hasFile = true;
    parts.member.conditions.add(() => this.#condition());
    void this.#run();
  }

  /** Resolves when clients may be served. Calls `waiting` repeatedly until then. Rejects if the member stops. */
  async allowsClients(waiting: () => void): Promise<void> {
    const { member, log, path } = this.parts;
    while (this.#applied === undefined) {
      if (member.stopping) throw refuse("stopped");
      if (this.#mayServeEarly() && (this.#isWaitingPointless || member.view.leader === 0n))
        return log.warn("serving clients before the setup file is applied; retrying in the background", {
          file: path,
        });
      waiting();
      await member.pause(pollMs);
    }
  }

  #mayServeEarly(): boolean {
    const { member, setup } = this.parts;
    if (setup.authentication !== true || member.state.auth.enabled) return true;
    // Members of an older release serve without authentication anyway, and waiting for them would stop their upgrade.
    const { level } = this.#needed;
    return member.state.cluster.members().some(({ ID }) => (member.newestLevelOf(ID) ?? level) < level);
  }

  /** What all members must support. */
  get #needed(): { readonly level: number; readonly release: string } {
    const { issuers = [] } = this.parts.setup;
    if (issuers.length === 0) return { level: hardeningLevel, release: "0.3.0" };
    const level = issuersLevel(issuers);
    return { level, release: level === digestLevel ? "0.5.0" : "0.4.0" };
  }

  #condition(): Condition {
    const file = this.parts.onDisk();
    if (file?.problem !== undefined)
      return this.#failure(
        "is missing or invalid",
        file.problem,
        "Restore or correct the file before you restart this member.",
      );
    if (this.#edited !== undefined)
      return (
        this.#changed?.condition ??
        notChecked(conditionName, "The setup file is being compared with the cluster.")
      );
    if (this.#applied === undefined) return this.#unapplied;
    if (this.#removed?.list) {
      const text = "The setup file lists access that was removed from the cluster";
      const remedy = "Remove it from the file too. To grant it again, run keelson apply with the file.";
      const forRoot = { text: `${text}: ${this.#removed.list}.`, remedy };
      return { ...warning(conditionName, `${text}.`, remedy), forRoot };
    }
    const listed = this.#applied.backup?.recipients?.toSorted();
    if (listed && listed.join() !== storedRecipients(this.parts.member.state.namedRecords).toSorted().join())
      return warning(
        conditionName,
        "The backup recipients in the setup file are not in effect, because they may be outdated.",
        "Update the file. To use its recipients, run keelson apply with the file.",
      );
    return file === undefined
      ? notChecked(conditionName, "The setup file was applied, but has not been read recently.")
      : verified(conditionName, "The setup file is applied.");
  }

  /** Only root sees the cause, because it may name users and issuers. */
  #failure(what: string, cause: string, remedy: string): Condition {
    const forRoot = { text: `The setup file ${this.parts.path} ${what}: ${cause}.`, remedy };
    return { ...failed(conditionName, `The setup file ${what}.`, remedy), forRoot };
  }

  /** The file on disk, if it is not the version that this member has applied or is applying. */
  get #edited(): Setup | undefined {
    const { member, onDisk } = this.parts;
    const setup = onDisk()?.setup;
    // A restore with users removes the record.
    if (this.#applied !== undefined && member.state.namedRecords.count(appliedFilesKind) === 0)
      return setup ?? this.#applied;
    return Bun.deepEquals(setup, this.#applied ?? this.parts.setup) ? undefined : setup;
  }

  async #run(): Promise<void> {
    const { member, log } = this.parts;
    for (; !member.stopping; await member.pause(retryMs)) {
      // Stop retrying a rejected file once it is edited. A late success would overwrite the corrected setup.
      const isSuperseded =
        this.#unapplied.state === "failed" && this.#edited !== undefined && this.#mayServeEarly();
      if (this.#applied === undefined && !isSuperseded) await this.#apply();
      try {
        if (!member.stopping) await this.#follow();
      } catch (error) {
        log.debug("could not compare the setup file with the cluster", { error: messageOf(error) });
        await member.pause(followRetryMs);
      }
    }
  }

  #commit(fill: (plan: Plan) => Promise<void>) {
    const { member, service } = this.parts;
    const call = {
      ...ownCall,
      get canceled() {
        return member.stopping;
      },
    };
    return service.commit({ dryRun: false, prune: false }, call, fill);
  }

  async #apply(): Promise<void> {
    const { member, log, path, setup } = this.parts;
    try {
      let warnings: string[] | undefined;
      const { changes } = await this.#commit(async (plan) => {
        warnings = await planAtStart(setup, member, plan);
      });
      this.#applied = setup;
      for (const text of warnings ?? []) log.warn(text, { file: path });
      if (warnings !== undefined)
        log.info("applied the setup file", { file: path, changes: changes.map(changeText) });
      else log.info("skipping the setup file: it has not changed since it was last applied", { file: path });
    } catch (error) {
      const problem = isRefusal(error, "olderMembers")
        ? `all members must have connected at least once and run Keelson ${this.#needed.release} or later`
        : messageOf(error);
      if (problem !== this.#problem && !member.stopping)
        log.warn("cannot apply the setup file yet", { file: path, reason: problem });
      this.#problem = problem;
      this.#unapplied = this.#judge(error, problem);
      this.#isWaitingPointless = !member.stopping && this.#mayServeEarly();
    }
  }

  #judge(error: unknown, problem: string): Condition {
    if (error instanceof BadSetup) return this.#failure("is not applied", problem, correctIt);
    const text = `The setup file is not applied yet: ${problem}.`;
    if (isRefusal(error, "olderMembers")) return notChecked(conditionName, text);
    const nowMs = this.parts.member.monotonicMs();
    return nowMs < (this.#failingSinceMs ??= nowMs) + patienceMs
      ? notChecked(conditionName, text)
      : overdue(conditionName, text);
  }

  async #follow(): Promise<void> {
    await this.#updateRecords();
    await this.#rememberOutdated();
    const edited = this.#edited;
    if (edited === undefined) this.#changed = undefined;
    // Clients that wait for authentication must not be admitted because of a file that no longer asks for it.
    else if (this.#applied !== undefined || this.#mayServeEarly()) await this.#compare(edited);
    if (this.#applied !== undefined) await this.#findRemoved(this.#applied);
  }

  /** A file applied below feature level 7 has no records. One commit adds both, so "verified" implies a baseline. */
  async #updateRecords(): Promise<void> {
    const { member, service } = this.parts;
    const applied = this.#applied;
    const isMissing = ({ namedRecords, featureLevel } = member.state): boolean =>
      featureLevel >= digestLevel &&
      namedRecords.count(baselineKind) === 0 &&
      namedRecords.count(appliedFilesKind) > 0;
    if (applied === undefined || !(isMissing() || service.access.needsUpdate)) return;
    await this.#commit(async (plan) => {
      service.access.planUpdate(applied, plan);
      if (isMissing()) await new FileBaseline(member, applied).plan(plan);
    });
  }

  /** The history may lack this member's file, because it is bounded, and release 0.5.0 kept none. */
  async #rememberOutdated(): Promise<void> {
    const { member } = this.parts;
    const applied = this.#applied;
    if (applied === undefined || this.#isRemembered) return;
    const hashes = member.state.namedRecords.get(appliedFilesKind, appliedFilesName)?.value;
    if (hashes?.["latest"] !== hashes?.[hex16(member.id)])
      await this.#commit((plan) => new FileBaseline(member, applied).remember(plan, "former"));
    this.#isRemembered = true;
  }

  async #findRemoved(setup: Setup): Promise<void> {
    const { member } = this.parts;
    const { auth, namedRecords } = member.state;
    const parts = namedRecords
      .namesOf(baselineKind)
      .map((name) => namedRecords.versionOf(baselineKind, name));
    const versions = `${auth.enabled} ${auth.revision} ${parts.join()}`;
    if (this.#removed?.versions === versions && this.#removed.setup === setup) return;
    const baseline = new FileBaseline(member, setup);
    await baseline.compare();
    this.#removed = { setup, versions, list: listOf(baseline.removed) };
  }

  /** Records an edited file as applied if that changes nothing, because another member or `keelson apply` came first. */
  async #compare(setup: Setup): Promise<void> {
    const { member } = this.parts;
    const versions = `${member.state.auth.revision} ${member.state.namedRecords.version}`;
    if (this.#changed?.versions === versions && Bun.deepEquals(this.#changed.setup, setup)) return;
    try {
      await this.#commit(async (plan) => {
        const unknown = (setup.users ?? []).filter(({ password }) => password === unknownPassword);
        for (const { name } of unknown) plan.keptPasswords.add(name);
        // An outdated password may come from the environment of this process, so it must not become the baseline.
        await planAtStart(setup, member, plan, true);
        if (plan.changes.length > 0) throw new ChangesPending(listOf(plan.changes.map(objectText)));
        if (unknown.length > 0) throw new PasswordsUnknown();
      });
      this.#applied = setup;
    } catch (error) {
      if (error instanceof PasswordsUnknown) {
        const text =
          "The setup file has a new passwordEnv, which is read at the next start. The rest is applied.";
        return void (this.#changed = { setup, versions, condition: notChecked(conditionName, text) });
      }
      if (!(error instanceof ChangesPending || error instanceof BadSetup)) throw error;
      const condition =
        error instanceof BadSetup
          ? this.#failure("is not applied", error.message, correctIt)
          : this.#failure(
              "has changes that are not applied",
              error.message,
              "Restart one member, or run keelson apply with the file.",
            );
      this.#changed = { setup, versions, condition };
    }
  }
}

/** Plans the setup unless it has been applied before, and records it as this member's. Returns warnings if it was planned. */
async function planAtStart(
  setup: Setup,
  member: Host,
  plan: Plan,
  isComparison = false,
): Promise<string[] | undefined> {
  const { namedRecords, auth } = member.state;
  const record = namedRecords.get(appliedFilesKind, appliedFilesName);
  const ids = new Set(member.state.cluster.members().map(({ ID }) => hex16(ID)));
  const applied = Object.fromEntries(Object.entries(record?.value ?? {}).filter(([id]) => ids.has(id)));
  const id = hex16(member.id);
  // The digest covers passwords, so it is stored like one.
  const digest = createHash("sha256").update(JSON.stringify(setup)).digest("base64");
  const latest = record?.value["latest"];
  const matches = (hash: string) => plan.passwords.matches(digest, Buffer.from(hash));
  // Members with the latest file share its hash, which shows that their next edit is based on it.
  const shared = latest !== undefined && (await matches(latest)) ? latest : undefined;
  let known: string | undefined;
  // A repaired member has a new id. Its file may be outdated, and known only under its former id.
  for (const hash of new Set(id in applied ? [applied[id]!] : Object.values(record?.value ?? {})))
    if (known === undefined && (await matches(hash))) known = hash;
  const isNew = known === undefined || (setup.authentication === true && !auth.enabled);
  const mayRollBack = isComparison || (latest !== undefined && applied[id] === latest);
  const warnings = isNew ? await planFile(setup, plan, mayRollBack) : undefined;
  if (!isNew && setup.backup?.recipients) noteFileRecipients(setup.backup.recipients, plan);
  const hash = shared ?? known ?? (await plan.passwords.hash(id, digest));
  if (isNew || applied[id] !== hash) {
    const value = { ...applied, [id]: hash, ...(isNew ? { latest: hash } : latest && { latest }) };
    plan.record(appliedFilesKind, appliedFilesName, value, record?.version ?? 0);
  }
  return warnings;
}

/** Plans the file without the access that was removed since it was last applied. Returns warnings. */
async function planFile(setup: Setup, plan: Plan, mayRollBack: boolean): Promise<string[]> {
  const { auth, namedRecords } = plan.member.state;
  const baseline = new FileBaseline(plan.member, setup, mayRollBack);
  plan.renamesIssuers = true;
  const { backup, ...others } = await baseline.plan(plan);
  await planSetup(others, plan);
  if (backup && planFileBackup(backup, plan, mayRollBack)) baseline.removed.push("the backup recipients");
  planGranted(setup, plan);
  const isUntracked =
    namedRecords.count(baselineKind) === 0 &&
    auth.userNames().some((name) => name !== rootName || auth.user(name)!.password.length > 0);
  const access = plan.changes.filter(({ kind }) => ["user", "role", "issuer"].includes(kind));
  return Object.entries({
    "the setup file does not restore removed access": baseline.removed,
    "the setup file does not restore replaced passwords": Array.from(plan.keptPasswords, (name) =>
      objectText({ kind: "user", name }),
    ),
    "the setup file may have restored removed access or replaced passwords, because its previous version is unknown":
      isUntracked ? access.map(objectText) : [],
  }).flatMap(([text, list]) => (list.length === 0 ? [] : `${text}: ${listOf(list)}`));
}
