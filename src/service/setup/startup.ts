/** Applies `--apply-file` when a member starts, and holds clients back until then. `README.md` explains the rules. */
import { createHash } from "node:crypto";
import { ownCall } from "../../api/plain-call";
import { isRefusal, messageOf, refuse } from "../../base/errors";
import { accountingLevel, hardeningLevel } from "../../base/feature-level";
import { hex16 } from "../../base/ids";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { appliedFilesKind, appliedFilesName } from "../../state/setup";
import { changeText } from "./diff";
import type { Plan } from "./section";
import { planSetup, type Setup, setupWarnings } from "./setup";
import type { SetupService } from "./setup-service";

type Host = MemberWith<"cluster" | "state">;

const retryMs = 500;
const pollMs = 20;

interface StartupParts {
  readonly member: Host;
  readonly service: SetupService;
  readonly log: Logger;
  readonly path: string;
  readonly setup: Setup;
}

export class StartupApply {
  readonly #parts: StartupParts;
  #isDone = false;
  /** Why the last attempt failed. */
  #problem: string | undefined;
  /** Whether the last attempt failed although the member could have served clients. */
  #isWaitingPointless = false;

  /** Starts applying, and retries until it succeeds or the member stops. */
  constructor(parts: StartupParts) {
    this.#parts = parts;
    for (const warning of setupWarnings(parts.setup)) parts.log.warn(warning, { file: parts.path });
    void this.#run();
  }

  /** Resolves when clients may be served. Calls `waiting` repeatedly until then. Rejects if the member stops. */
  async allowsClients(waiting: () => void): Promise<void> {
    const { member, log, path } = this.#parts;
    while (!this.#isDone) {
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
    const { member, setup } = this.#parts;
    if (setup.authentication !== true || member.state.auth.enabled) return true;
    // Members of an older release serve without authentication anyway, and waiting for them would stop their upgrade.
    const { level } = this.#needed;
    return member.state.cluster.members().some(({ ID }) => (member.newestLevelOf(ID) ?? level) < level);
  }

  /** What all members must support. */
  get #needed(): { readonly level: number; readonly release: string } {
    return this.#parts.setup.issuers?.length
      ? { level: accountingLevel, release: "0.4.0" }
      : { level: hardeningLevel, release: "0.3.0" };
  }

  async #run(): Promise<void> {
    const { member, service, log, path } = this.#parts;
    const call = {
      ...ownCall,
      get canceled() {
        return member.stopping;
      },
    };
    for (; !member.stopping; await member.pause(retryMs)) {
      try {
        let isNew = false;
        const { changes } = await service.commit({ dryRun: false, prune: false }, call, async (plan) => {
          isNew = await planAtStart(this.#parts.setup, member, plan);
        });
        this.#isDone = true;
        if (isNew) log.info("applied the setup file", { file: path, changes: changes.map(changeText) });
        else
          log.info("skipping the setup file: it has not changed since it was last applied", { file: path });
        return;
      } catch (error) {
        const problem = isRefusal(error, "olderMembers")
          ? `all members must have connected at least once and run Keelson ${this.#needed.release} or later`
          : messageOf(error);
        if (problem !== this.#problem && !member.stopping)
          log.warn("cannot apply the setup file yet", { file: path, reason: problem });
        this.#problem = problem;
        this.#isWaitingPointless = !member.stopping && this.#mayServeEarly();
      }
    }
  }
}

/** Plans the setup unless it has been applied before, and records it as this member's. Returns whether it was planned. */
async function planAtStart(setup: Setup, member: Host, plan: Plan): Promise<boolean> {
  const { namedRecords, auth } = member.state;
  const record = namedRecords.get(appliedFilesKind, appliedFilesName);
  const ids = new Set(member.state.cluster.members().map(({ ID }) => hex16(ID)));
  const applied = Object.fromEntries(Object.entries(record?.value ?? {}).filter(([id]) => ids.has(id)));
  const id = hex16(member.id);
  // The digest covers passwords, so it is stored like one.
  const digest = createHash("sha256").update(JSON.stringify(setup)).digest("base64");
  let known: string | undefined;
  for (const hash of new Set(id in applied ? [applied[id]!] : Object.values(applied))) {
    if (known === undefined && (await plan.passwords.matches(digest, Buffer.from(hash)))) known = hash;
  }
  const isNew = known === undefined || (setup.authentication === true && !auth.enabled);
  if (isNew) await planSetup(setup, plan);
  if (isNew || !(id in applied)) {
    const hash = known ?? (await plan.passwords.hash(id, digest));
    plan.record(appliedFilesKind, appliedFilesName, { ...applied, [id]: hash }, record?.version ?? 0);
  }
  return isNew;
}
