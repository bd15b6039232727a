/** How empty volumes, or identically restored ones, agree to form one cluster. `forming-rules.ts` has the decisions. */
import { messageOf } from "../../base/errors";
import { hexId } from "../../base/ids";
import { keepData } from "../../base/text/keep-data";
import type { Waiting } from "../../member/managed/protocol";
import { removeJoinPlan } from "../../member/membership/join-plan";
import { createLog } from "../../storage/wal/open-log";
import {
  areSameFounders,
  formationToFollow,
  formingDelay,
  type FormingFacts,
  formingObstacle,
  foundersOf,
  nextFormingStep,
  proposedRestore,
} from "./forming-rules";
import type { NodeIo, NodeOptions, RestoreProgress } from "./io";
import { type Formation, type Founder, foundingFor } from "./messages";
import { foundRestored, offlineSource, restoredDataOf } from "./restored-data";
import type { Contacts, PeerSurvey } from "./survey";
import type { Volume } from "./volume";

const restoreFailure = (source: string, error: unknown): Waiting => ({
  reason: "restore",
  cause: "restore-failed",
  message: `cannot restore from ${source}: ${messageOf(error)}`,
});

/** The founders that discovery has returned continuously since `sinceMs`, and the restore point chosen for them. */
interface Candidate {
  readonly founders: Founder[];
  readonly sinceMs: number;
  restore?: Formation["restore"];
}

export class Forming {
  /** The fingerprint of the volume's data, while that is an offline restore that waits to form a cluster. */
  restoredData: string | undefined;
  #listeningSinceMs: number | undefined;
  #candidate: Candidate | undefined;

  constructor(
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
    private readonly contacts: Contacts,
    private readonly incarnation: string,
    private readonly restoreProgress: RestoreProgress,
  ) {}

  /** Joins the founders if a peer has founded a cluster with this volume. Returns false otherwise. */
  async follow(survey: PeerSurvey): Promise<boolean> {
    const { note } = this.volume;
    const founded = formationToFollow(note, this.restoredData, survey);
    if (founded === undefined) return false;
    await this.volume.store({ volumeId: note.volumeId, founded });
    return true;
  }

  /**
   * Takes one step, which changes the volume's note at most once. `survey` must have begun after the previous step.
   * Resolves with undefined if the next step can follow at once.
   */
  async advance(survey: PeerSurvey): Promise<Waiting | undefined> {
    const { note } = this.volume;
    const step = nextFormingStep(note, await this.#wanted(survey), survey);
    if (step.note !== undefined) await this.volume.store(step.note);
    return step.waiting;
  }

  /** Creates the first state of a founder. */
  async found(formation: Formation): Promise<Waiting | undefined> {
    const { disk, restore: hook } = this.io;
    const { dataDirectory, logSegmentBytes: segmentBytes } = this.options;
    const { note, logDirectory: directory } = this.volume;
    const founding = foundingFor(formation, note.volumeId);
    const { identity, first } = founding;
    const { restore } = formation;
    const restoredData = restoredDataOf(formation);
    removeJoinPlan(dataDirectory, disk);
    if (restoredData !== undefined) {
      const message = `the restored database in ${dataDirectory} is missing or has changed; empty the data directory and any --wal-dir. ${keepData}`;
      if (!(await foundRestored(restoredData, founding, this.volume, this.io)))
        return { reason: "configuration", message };
    } else if (restore === undefined)
      await (await createLog({ directory, disk, identity, first, segmentBytes })).close();
    else {
      try {
        if (hook?.source !== restore.source)
          throw new Error("the initial members agreed to restore from this source; set --restore-from again");
        await hook.build(restore.point, founding, this.restoreProgress);
      } catch (error) {
        return restoreFailure(restore.source, error);
      }
    }
    const members = formation.founders.map(({ name }) => name).sort();
    this.io.log("info", "managed mode: formed a new cluster", {
      clusterId: hexId(identity.clusterId),
      members,
    });
    return undefined;
  }

  /** The formation that this volume would promise now. */
  async #wanted(survey: PeerSurvey): Promise<Formation | Waiting> {
    const { clock, restore } = this.io;
    const { options, incarnation, restoredData } = this;
    this.#listeningSinceMs ??= clock.monotonicMs();
    const facts: FormingFacts = {
      options,
      incarnation,
      survey,
      restoredData,
      restoreSource: restore?.source,
      isClaimed: this.contacts.isClaimed,
      seen: this.volume.note.seen,
    };
    const obstacle = formingObstacle(facts);
    if (obstacle !== undefined) {
      this.#candidate = undefined;
      return obstacle;
    }
    const founders = foundersOf(facts);
    const candidate = this.#candidateFor(founders);
    const nowMs = clock.monotonicMs();
    const delay = formingDelay(facts, {
      stableMs: nowMs - candidate.sinceMs,
      listenedMs: nowMs - this.#listeningSinceMs,
    });
    if (delay !== undefined) return delay;
    if (restoredData !== undefined)
      return { founders, restore: { source: offlineSource, point: restoredData } };
    if (restore === undefined) return (await this.io.checkEmptyStart?.()) ?? { founders };
    const { source } = restore;
    const proposed = proposedRestore(facts, source);
    if (proposed !== "choose") return proposed;
    try {
      if (candidate.restore?.source !== source)
        candidate.restore = { source, point: await restore.choose(this.restoreProgress) };
    } catch (error) {
      return restoreFailure(source, error);
    }
    return { founders, restore: candidate.restore };
  }

  #candidateFor(founders: Founder[]): Candidate {
    if (this.#candidate === undefined || !areSameFounders(this.#candidate.founders, founders))
      this.#candidate = { founders, sinceMs: this.io.clock.monotonicMs() };
    return this.#candidate;
  }
}
