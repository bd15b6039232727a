/** Runs the simulated cluster as a standby, from its first copy to its promotion. */
import { SeededRng } from "../../../src/base/rng";
import type { ApplyResult } from "../../../src/state/results";
import type { StateMachine } from "../../../src/state/state-machine";
import type { SimulatedHost } from "../host";
import { checkCopy } from "../migration/checks";
import type { Step } from "../truth";
import { claim } from "../violation";
import { pick, type StandbyContext } from "./context";
import { CopyJudge } from "./copy-judge";
import { Engines } from "./engines";
import { StandbyOperator } from "./operator";
import { type Outcome, outcomeOf } from "./outcome";
import { EventfulSource } from "./source";
import { TimeJudge } from "./time-judge";

interface Surroundings extends Omit<StandbyContext, "rng" | "hasFaults" | "count" | "note"> {
  readonly leader: () => SimulatedHost | undefined;
  readonly restart: (host: SimulatedHost) => void;
  readonly pass: (durationMs: number, until: () => boolean) => boolean;
  /** Called if the standby is promoted while there are faults. */
  readonly promoted: () => void;
}

const sampleIntervalMs = 250;
/** Enough for an abandoned takeover, a stalled watch and a paced snapshot in a row, on a slow clock. */
const progressMs = 180_000;

export class SimulatedStandby {
  readonly counts = new Map<string, number>();
  readonly engines: Engines;
  readonly #context: StandbyContext & Surroundings;
  readonly #source: EventfulSource;
  readonly #copy: CopyJudge;
  readonly #time: TimeJudge;
  readonly #operator: StandbyOperator;
  #hasFaults = true;
  #isOver = false;
  #abandonsTakeover = false;
  #interruptsGap: boolean;

  constructor(surroundings: Surroundings) {
    const rng = new SeededRng(surroundings.options.seed).fork(83_001);
    const count = (what: string) => void this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
    const note = (what: string): void => {
      count(what);
      surroundings.trace(what);
    };
    const context = (this.#context = { ...surroundings, rng, count, note, hasFaults: () => this.#hasFaults });
    // Far below the real limits, so that a small history needs many batches and parts.
    const limits = { batchBytes: pick(rng, 100, 500, 20_000), partBytes: pick(rng, 500, 1_500, 30_000) };
    const source = (this.#source = new EventfulSource(context));
    this.#copy = new CopyJudge(context, source);
    this.#time = new TimeJudge(context, source);
    this.engines = new Engines(context, source, limits, { copy: this.#copy, time: this.#time });
    this.#operator = new StandbyOperator(context, source, limits, this.engines);
    this.#interruptsGap = rng.below(2) === 0;
  }

  /** Returns when the cluster is a standby. A write before that would give it data of its own. */
  start(): void {
    const { rng, clock, options, truth, pass } = this.#context;
    claim(
      pass(progressMs, () => truth.standby.hasBegun),
      "standby: the empty cluster does not become a standby",
    );
    this.#source.start();
    this.#sample();
    clock.after((200 + rng.below(650)) * options.seconds, () => this.#causeMainEvent());
  }

  #causeMainEvent(): void {
    const { rng, clock, note, truth } = this.#context;
    if (!this.#hasFaults) return;
    if (!truth.standby.isConfirmed) return void clock.after(2_000, () => this.#causeMainEvent());
    const event = pick(rng, "none", "cut-over", "abandoned cut-over", "loss", "divergence", "divergence");
    if (event === "divergence") this.#source.replace();
    this.#abandonsTakeover = event === "abandoned cut-over";
    if (event.endsWith("cut-over")) this.#operator.promote("cut over");
    if (event !== "loss") return;
    note("source: lost");
    this.#source.isLost = true;
    clock.after(rng.below(20_000), () => this.#hasFaults && this.#operator.promote("release"));
  }

  /** This also covers the states that members load at a start or from a Raft snapshot. */
  #sample(): void {
    const { clock, serving } = this.#context;
    for (const { name, member } of serving()) {
      if (member!.stopping || member!.state.pending) continue;
      this.#copy.checkMember(name, member!.state);
      this.#time.checkMember(name, member!);
    }
    if (!this.#isOver) clock.after(sampleIntervalMs, () => this.#sample());
  }

  /** Called when a member has applied an entry. `step` is set if no other member has applied it before. */
  applied(host: SimulatedHost, state: StateMachine, result: ApplyResult, step: Step | undefined): void {
    if (step !== undefined && !this.#isOver && result.kind !== "refused") this.#stepped(step);
    if (result.kind !== "migration") return;
    this.#copy.checkMember(host.name, state);
    if (result.batch?.isLast !== true) return;
    if (this.counts.has("released")) this.#copy.checkRelease(state);
    else checkCopy(host.name, state, this.#source.current.store);
  }

  #stepped({ command, result, atMs }: Step): void {
    const { truth, leases } = this.#context;
    const operation = command?.operation;
    const change = operation?.case === "standby" ? operation.value.change : undefined;
    this.#copy.stepped(operation?.case === "moveIn");
    if (result.kind !== "migration") return;
    leases.imported(atMs);
    if (change?.case === "confirmedUntilMs") this.#time.confirmed(Number(change.value));
    if (truth.standby.isPromoted) this.#promoted(change?.case === "release");
    else if (this.#hasFaults) this.#interrupt();
  }

  /** Random faults rarely hit a takeover or the import of a gap, because both are short. */
  #interrupt(): void {
    const { truth, clock, rng, note, leader, restart } = this.#context;
    const { takeover, isConfirmed, lacksCopy } = truth.standby;
    if (this.#abandonsTakeover && takeover !== undefined) {
      this.#abandonsTakeover = false;
      clock.after(rng.below(1_000), () => this.#hasFaults && this.#operator.abandon());
    }
    const host = leader();
    if (!this.#interruptsGap || !isConfirmed || !lacksCopy || host === undefined) return;
    this.#interruptsGap = false;
    note("leader killed in a gap");
    clock.after(0, () => restart(host));
  }

  #promoted(isReleased: boolean): void {
    const { note, promoted } = this.#context;
    const { stopped, current } = this.#source;
    this.#isOver = true;
    note(isReleased ? "released" : "cut over");
    claim(
      isReleased || stopped === "all writes" || current.store.isFrozen,
      "standby: both the source and the promoted standby accept writes",
    );
    this.#operator.promoted();
    if (this.#hasFaults) promoted();
  }

  stopFaults(): void {
    this.#hasFaults = false;
    this.#operator.abandon();
  }

  /** Checks the standby's progress, and then promotes it, unless it lacks a complete copy. */
  finish(): void {
    const { truth, rng, pass, note } = this.#context;
    const outcome = this.#awaitOutcome();
    if (outcome !== undefined) {
      note(`after the faults: ${outcome}`);
      if (truth.standby.lacksCopy) return note("ends without a complete copy");
      const cutsOver = outcome === "in sync" && this.#source.replacement === undefined && rng.below(4) > 0;
      this.#operator.promote(cutsOver ? "cut over" : "release");
    }
    claim(
      pass(progressMs, () => this.#isOver && this.#operator.isIdle),
      "standby: the promotion does not complete without faults",
    );
  }

  /** Returns undefined if the standby has been promoted. */
  #awaitOutcome(): Outcome | undefined {
    const { pass, leader } = this.#context;
    const { revision } = this.#source.current.model;
    const confirmations = () => this.counts.get("confirmations") ?? 0;
    // The first confirmation may have been proposed before the last event.
    const wanted = confirmations() + 2;
    let outcome: Outcome | undefined;
    let text: string | undefined;
    const hasOutcome = (): boolean => {
      const member = leader()?.member;
      const condition = member && this.engines.conditionOf(member);
      text = condition?.text;
      outcome = condition && outcomeOf(member!, condition, this.#source, revision);
      return outcome === "in sync" ? confirmations() >= wanted : outcome !== undefined;
    };
    claim(
      pass(progressMs, () => this.#isOver || hasOutcome()),
      () => `standby: it neither catches up nor names the cause: ${text}`,
    );
    return this.#isOver ? undefined : outcome;
  }
}
