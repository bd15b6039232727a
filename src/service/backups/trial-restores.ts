/**
 * Daily trial restores. The leader asks one member after another to start one. That member records the result itself,
 * so a trial outlasts the leader that asked for it.
 */
import { freemem } from "node:os";
import { Type } from "@sinclair/typebox";
import type { Destinations } from "../../backup/destinations";
import { hasEncryptedFiles, requireIdentity } from "../../backup/encryption";
import { Queue } from "../../backup/queue";
import {
  attempted,
  isTrialDue,
  memoryObstacle,
  trialCondition,
  verificationCondition,
} from "../../backup/trials";
import { type Identity, readIdentityFile } from "../../base/crypto/age/keys";
import { messageOf } from "../../base/errors";
import { OncePerMinute } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { json, peerMethod } from "../../member/requests/peer-method";
import { type Obstacle, ObstacleShape, storedProgress, storedSchedule } from "../../state/backup-records";
import { RecoverySpace } from "./recovery-space";
import type { SchedulerParts } from "./scheduler";
import { chooseObstacle, noIdentity, problemLengthMax } from "./verification-rules";
import { Verifier } from "./verifier";

const tickMs = 2_000;
const startTimeoutMs = 60_000;
const trialTimeoutMs = 12 * 3_600_000;

/** Without an obstacle, the member has taken on the trial. */
export const trialRestoreMethod = peerMethod(
  "trial-restore",
  json(Type.Object({ destination: Type.String() })),
  json(Type.Object({ obstacle: Type.Optional(ObstacleShape) })),
);

export type TrialParts = Pick<SchedulerParts, "member" | "clock" | "log"> & {
  readonly member: MemberWith<"conditions">;
};

export class TrialRestores {
  readonly #verifier: Verifier;
  readonly #space: RecoverySpace;
  /** Trials run one at a time, because each needs the space for a database. */
  readonly #queue = new Queue();
  readonly #queued = new Set<string>();
  #cancel: (() => void) | undefined;

  constructor(
    private readonly parts: TrialParts,
    private readonly destinations: Destinations,
    private readonly identityFile: string | undefined,
  ) {
    this.#verifier = new Verifier(parts.member, destinations);
    this.#space = new RecoverySpace(parts.member);
  }

  start(): void {
    const { member } = this.parts;
    const { state, conditions } = member;
    member.calls.answer(trialRestoreMethod, async ({ destination }) => {
      const obstacle = await this.#accept(destination).catch((error: unknown) =>
        obstacleOf("the backups cannot be read", error),
      );
      return obstacle === undefined ? {} : { obstacle };
    });
    member.onStop(() => this.#cancel?.());
    conditions.add(() => this.#space.condition());
    conditions.add(() => (member.view.isLeader ? verificationCondition(state.namedRecords) : undefined));
    conditions.add(() =>
      member.view.isLeader ? trialCondition(state.namedRecords, member.logTimeMs()) : undefined,
    );
    void this.#repeat(() => this.#space.measure());
    void this.#repeat(() => this.#assignDue());
  }

  /** Failures are expected during elections. A lasting one shows in the conditions as missing evidence. */
  async #repeat(work: () => Promise<unknown>): Promise<void> {
    const { member, log } = this.parts;
    const warnings = new OncePerMinute(() => member.monotonicMs());
    for (; !member.stopping; await member.pause(tickMs)) {
      await work().catch((error: unknown) => {
        if (member.stopping) return;
        warnings.run("trial", (suppressed) =>
          log.warn("could not prepare a trial restore; will retry", { error: messageOf(error), suppressed }),
        );
      });
    }
  }

  async #assignDue(): Promise<void> {
    const { member } = this.parts;
    const { state } = member;
    for (const destination of storedSchedule(state.namedRecords)?.schedule?.to ?? []) {
      if (!member.view.isLeader) return;
      const triedAtMs = Math.floor(member.logTimeMs());
      if (!isTrialDue(state.namedRecords, destination, triedAtMs)) continue;
      // This is recorded first, so that a trial that crashes a member is not repeated at once.
      await this.#verifier.tryRecord(destination, (before) => attempted(before, triedAtMs));
      const obstacle = await this.#assign(destination);
      if (obstacle !== undefined) await this.#verifier.tryRecord(destination, () => ({ obstacle }));
    }
  }

  /** Followers are asked first, because they have less to do. Returns an obstacle if no member takes on the trial. */
  async #assign(destination: string): Promise<Obstacle | undefined> {
    const { member } = this.parts;
    // A member without a name has never started.
    const started = member.state.cluster.members().filter(({ name }) => name !== "");
    const others = started.flatMap(({ ID }) => (ID === member.id ? [] : [ID]));
    const obstacles: Obstacle[] = [];
    for (const id of [...others, member.id]) {
      const answer = await member.calls
        .call(id, trialRestoreMethod, { destination }, startTimeoutMs)
        .catch(() => undefined);
      if (answer === undefined) continue;
      if (answer.obstacle === undefined) return undefined;
      obstacles.push(answer.obstacle);
    }
    return chooseObstacle(obstacles, others.length + 1);
  }

  async #accept(destination: string): Promise<Obstacle | undefined> {
    const { member } = this.parts;
    if (this.#queued.has(destination)) return undefined;
    await member.linearizable();
    const { series, newest } = storedProgress(member.state.namedRecords, destination) ?? {};
    if (newest === undefined) throw new Error("there is no backup yet");
    if (newest.recipients !== undefined && this.identityFile === undefined) return noIdentity;
    const plan = await this.destinations.plan(destination, { series });
    // The directory may not be shared, so that this member has only the backups from when it was the leader.
    if (plan.backup.takenAtMs < newest.takenAtMs) throw new Error(`backup ${newest.name} was not found`);
    let identities: Identity[] = [];
    try {
      if (hasEncryptedFiles(plan)) {
        if (this.identityFile === undefined) return noIdentity;
        identities = readIdentityFile(this.identityFile);
        requireIdentity({ destination, identities }, plan.backup);
      }
    } catch (error) {
      return {
        ...noIdentity,
        detail: `--restore-identity-file: ${messageOf(error)}`.slice(0, problemLengthMax),
      };
    }
    // A queued trial gets the resources of the one before it.
    const shortage = this.#queued.size > 0 ? undefined : await this.#shortage();
    if (shortage !== undefined) return shortage;
    this.#queued.add(destination);
    void this.#queue
      .run(() => this.#run(destination, series, identities))
      .finally(() => this.#queued.delete(destination));
    return undefined;
  }

  async #shortage(): Promise<Obstacle | undefined> {
    const reason = await this.#space.measure();
    if (reason !== undefined) return { reason, isConfigured: false };
    return memoryObstacle(process.memoryUsage.rss(), process.constrainedMemory() || Infinity, freemem());
  }

  async #run(
    destination: string,
    series: string | undefined,
    identities: readonly Identity[],
  ): Promise<void> {
    const { member, clock, log } = this.parts;
    const cancelTimer = clock.after(trialTimeoutMs, () => this.#cancel?.());
    try {
      const { sound, backup, revision, problem } = await this.#verifier.verify(
        { destination, series, identities, isBackground: true },
        {
          get canceled() {
            return member.stopping;
          },
          onCancel: (listener) => void (this.#cancel = listener),
          progress() {},
        },
      );
      if (sound) log.info("trial restore passed", { destination, backup, revision });
      else log.error("trial restore failed", { destination, problem });
    } catch (error) {
      if (member.stopping) return;
      log.warn("trial restore did not finish", { destination, error: messageOf(error) });
      await this.#verifier.record(destination, () => ({
        obstacle: obstacleOf("the last attempt did not finish", error),
      }));
    } finally {
      cancelTimer();
    }
  }
}

function obstacleOf(reason: string, error: unknown): Obstacle {
  return { reason, detail: messageOf(error).slice(0, problemLengthMax), isConfigured: false };
}
