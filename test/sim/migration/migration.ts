/**
 * Migrates a simulated source into the cluster with the real code of `keelson migrate`. The operator interrupts and
 * kills the command, and starts it again until it is done. Sometimes the source is lost, and the target is released.
 */
import { create } from "@bufbuild/protobuf";
import { nobody } from "../../../src/api/caller";
import { messageOf } from "../../../src/base/errors";
import type { Revision } from "../../../src/base/ids";
import { SeededRng } from "../../../src/base/rng";
import { chooseTarget } from "../../../src/migration/choose-target";
import type { BatchLimits } from "../../../src/migration/importer";
import { releaseTarget } from "../../../src/migration/release";
import { LiveMigration } from "../../../src/migration/live-migration";
import { sleep } from "../../../src/migration/ports";
import type { Store } from "../../../src/migration/store";
import type { Display } from "../../../src/migration/target";
import { decodeCommand } from "../../../src/member/requests/command-codec";
import { PutRequestSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import { lastMigrationKind } from "../../../src/state/migration";
import type { ApplyResult } from "../../../src/state/results";
import type { StateMachine } from "../../../src/state/state-machine";
import type { VirtualClock } from "../clock";
import type { SimulatedHost } from "../host";
import type { LeaseJudge } from "../lease-judge";
import type { SimulationOptions } from "../options";
import type { Truth } from "../truth";
import { claim, Violation } from "../violation";
import { checkCopy, checkHistory } from "./checks";
import { isExpected, type Run, storeOf } from "./command";
import { SimulatedSource } from "./source";
import { TargetServer } from "./target";

interface MigrationContext {
  readonly options: SimulationOptions;
  readonly clock: VirtualClock;
  readonly truth: Truth;
  readonly leases: LeaseJudge;
  readonly serving: () => readonly SimulatedHost[];
  readonly hosts: () => readonly SimulatedHost[];
  /** Called after the first step. A write before it would give the target data of its own. */
  readonly began: () => void;
  readonly ended: () => void;
  readonly trace: (what: string) => void;
  readonly fail: (error: unknown) => void;
}

export class SimulatedMigration {
  readonly counts = {
    completed: 0,
    released: 0,
    "ended under faults": 0,
    "runs of the command": 0,
    "failed runs": 0,
    "killed or interrupted runs": 0,
    snapshots: 0,
    "members compared with the source": 0,
  };
  /** Whether the target has a writer of its own, so that it must be saved and reset. */
  readonly resets: boolean;
  readonly #savedRevisions = new Set<Revision>();
  readonly #context: MigrationContext;
  readonly #rng: SeededRng;
  readonly #source: SimulatedSource;
  readonly #limits: BatchLimits;
  readonly #freezesSource: boolean;
  readonly #display: Display;
  #run: Run | undefined;
  #hasFaults = true;
  #hasBegun = false;
  #isToldToCutOver = false;
  #isSourceQuiet = false;
  #isSourceLost = false;
  #isOver = false;
  #checkedRevision: Revision = 1;

  constructor(context: MigrationContext) {
    const { options, leases, trace } = context;
    const rng = (this.#rng = new SeededRng(options.seed).fork(302));
    const pick = <Item>(...items: Item[]): Item => items[rng.below(items.length)]!;
    this.#context = context;
    this.resets =
      options.faults.upgrade === undefined && new SeededRng(options.seed).fork(303).below(4) === 0;
    this.#source = new SimulatedSource({
      rng: rng.fork(1),
      keys: options.workload.keys,
      // Only in runs with users do the other clients log in.
      auth: pick(
        "none",
        "disabled",
        options.users ? "enabled" : "none",
        options.users ? "enabled" : "disabled",
      ),
      newLeaseId: () => leases.newId(),
    });
    // Far below the real limits, so that a small history needs many batches and parts.
    this.#limits = { batchBytes: pick(200, 2_000, 20_000), partBytes: pick(500, 1_500, 30_000) };
    this.#freezesSource = pick(true, false);
    this.#display = { say: trace, during: (_line, work) => work(() => {}) };
  }

  /** True once the last step is applied and the command has exited. */
  get isDone(): boolean {
    return this.#isOver && this.#run === undefined;
  }

  start(): void {
    const { clock, options } = this.#context;
    if (this.resets) this.#writeToTarget();
    this.#startCommand();
    this.#writeToSource();
    this.#disturbCommand();
    clock.after(this.#rng.below(400 * options.seconds), () => {
      if (this.#hasBegun && !this.#isToldToCutOver && this.#rng.below(6) === 0) this.#loseSource();
      else this.#cutOver();
    });
  }

  /** Ends the faults of the command, and tells it to cut over. */
  stopFaults(): void {
    this.#hasFaults = false;
    this.#cutOver();
  }

  /** Called when a member has applied an entry. `isFirst` is true if no other member has applied it before. */
  applied(host: SimulatedHost, state: StateMachine, result: ApplyResult, isFirst: boolean): void {
    if (result.kind !== "migration" || (this.resets && state.resetIndex === 0)) return;
    if (isFirst && !this.#isOver) this.#stepped();
    if (result.batch?.isLast !== true || this.counts.released > 0) return;
    claim(
      state.namedRecords.list(lastMigrationKind).some(({ value }) => value.source !== "0"),
      "migration: the target does not remember its source",
    );
    checkCopy(host.name, state, this.#source);
    this.counts["members compared with the source"]++;
  }

  /** Called when a member has switched to another database. */
  stateReplaced(host: SimulatedHost, { appliedIndex: index, resetIndex, revision }: StateMachine): void {
    const { truth, clock } = this.#context;
    if (resetIndex <= truth.appliedIndex) return;
    claim(
      this.#savedRevisions.has(truth.revision),
      "migration: the reset deletes a write that was not saved",
    );
    const { term, data } = truth.committed[index]!;
    truth.applied(
      index,
      term,
      decodeCommand(data),
      { kind: "nothing", revision },
      undefined,
      clock.monotonicMs(),
      host.name,
    );
  }

  #writeToTarget(): void {
    const { clock, truth, serving } = this.#context;
    if (truth.resetIndex > 0) return;
    const [host] = serving();
    const value = create(PutRequestSchema, { key: Buffer.from("k00"), value: Buffer.from("own") });
    host?.enter(
      host.life,
      () => void host.member?.write({ case: "put", value }, "put", { caller: nobody }).catch(() => {}),
    );
    clock.after(this.#rng.below(100), () => this.#writeToTarget());
  }

  /** Clients and their judges know only one history, so they wait until no member has the former one. */
  #beginClients(): void {
    const { clock, truth, hosts, began } = this.#context;
    const isReset = ({ member }: SimulatedHost) => (member?.state.resetIndex ?? 0) === truth.resetIndex;
    if (hosts().every(isReset)) began();
    else clock.after(100, () => this.#hasFaults && this.#beginClients());
  }

  #stepped(): void {
    const { clock, truth, leases, ended, trace } = this.#context;
    checkHistory(truth.model, this.#source.model, this.#checkedRevision);
    this.#checkedRevision = truth.revision;
    leases.imported(clock.monotonicMs());
    if (!this.#hasBegun) this.#beginClients();
    this.#hasBegun = true;
    if (truth.migration.isRunning) return;
    trace(`ends at revision ${truth.revision}`);
    this.#isOver = true;
    this.counts[this.#isSourceLost ? "released" : "completed"]++;
    if (this.#hasFaults) this.counts["ended under faults"]++;
    claim(
      this.#isSourceLost || this.#isSourceQuiet || this.#source.isFrozen,
      "migration: both the source and the target accept writes",
    );
    // The last step came from an earlier run. The operator does not begin a second migration.
    if (this.#run?.hasTarget === false) this.#kill();
    if (this.#hasFaults) ended();
  }

  #writeToSource(): void {
    const rng = this.#rng;
    this.#context.clock.after(rng.below(60), () => {
      if (this.#isSourceQuiet || this.#isOver) return;
      // Users can change even on a frozen source, so the operator leaves them alone during the cut-over.
      if (!this.#isToldToCutOver && rng.below(100) === 0) this.#source.changeUsers();
      this.#source.write();
      this.#writeToSource();
    });
  }

  #cutOver(): void {
    if (this.#isToldToCutOver) return;
    this.#isToldToCutOver = true;
    this.#context.trace("the operator cuts over");
    if (this.#freezesSource) return;
    this.#context.clock.after(this.#rng.below(1_500), () => (this.#isSourceQuiet = true));
  }

  #loseSource(): void {
    this.#context.trace("the source is lost");
    this.#isSourceLost = this.#isSourceQuiet = true;
    this.#kill();
  }

  #disturbCommand(): void {
    const rng = this.#rng;
    this.#context.clock.after(rng.below([100, 2_000, 10_000, 20_000][rng.below(4)]!), () => {
      if (!this.#hasFaults || this.#isOver) return;
      this.#disturbCommand();
      if (this.#run === undefined) return;
      this.counts["killed or interrupted runs"]++;
      if (rng.below(2) === 0) this.#kill();
      else this.#run.interruption.abort(new Error("interrupted"));
    });
  }

  #kill(): void {
    const run = this.#run;
    if (run === undefined) return;
    run.isKilled = true;
    this.#exited(run, "is killed");
  }

  #exited(run: Run, how: string): void {
    if (this.#run !== run) return;
    this.#context.trace(`the command ${how}`);
    this.#run = undefined;
    run.interruption.abort(new Error("exited"));
    this.#context.clock.after(100 + this.#rng.below(1_000), () => this.#startCommand());
  }

  #startCommand(): void {
    if (this.#isOver) return;
    const { clock, truth, fail } = this.#context;
    if (this.resets && truth.resetIndex === 0 && truth.revision === 1)
      return void clock.after(100, () => this.#startCommand());
    const run: Run = {
      clock,
      rng: this.#rng.fork(100 + this.counts["runs of the command"]++),
      isKilled: false,
      hasFaults: () => this.#hasFaults,
      fail,
      interruption: new AbortController(),
      hasTarget: false,
    };
    this.#run = run;
    (this.#isSourceLost ? this.#release(run) : this.#migrate(run)).then(
      () => {
        if (!this.#isOver) fail(new Violation("migration: the command is done, but the target is not"));
        this.#exited(run, "is done");
      },
      (error: unknown) => {
        if (run.isKilled) return;
        if (!isExpected(error, run.interruption.signal))
          fail(new Violation(`migration: the command failed: ${messageOf(error)}`));
        this.counts["failed runs"]++;
        this.#exited(run, `fails: ${messageOf(error)}`);
      },
    );
  }

  async #migrate(run: Run): Promise<void> {
    using source = storeOf("--from", ["source"], run, this.#source);
    using store = this.#targetStore(run);
    const save = async () => {
      this.#savedRevisions.add(await store.revision());
      await sleep(run.clock, run.rng.below(500), store.signal);
    };
    const choice = await chooseTarget(source, store, {
      save: this.resets ? save : undefined,
      display: this.#display,
      limits: this.#limits,
    });
    using target = await choice.open();
    run.hasTarget = true;
    await new LiveMigration(source, store, target, {
      freezesSource: this.#freezesSource,
      display: this.#display,
      takeSnapshot: async () => {
        await source.revision();
        const snapshot = this.#source.snapshot();
        this.counts.snapshots++;
        await sleep(run.clock, run.rng.below(500), source.signal);
        return snapshot;
      },
      following() {},
      isToldToCutOver: () => this.#isToldToCutOver,
    }).run();
  }

  async #release(run: Run): Promise<void> {
    using store = this.#targetStore(run);
    await releaseTarget(store, this.#display);
  }

  #targetStore(run: Run): Store {
    const { serving, truth } = this.#context;
    const endpoints = serving().map(({ name }) => name);
    return storeOf("--to", endpoints, run, new TargetServer(run.clock, run.rng, serving, truth.model));
  }
}
