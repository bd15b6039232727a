/** Promotes the standby with the real code of `keelson migrate`. Under faults, the command is interrupted and killed. */
import { messageOf } from "../../../src/base/errors";
import { chooseTarget } from "../../../src/migration/choose-target";
import type { BatchLimits } from "../../../src/migration/importer";
import { LiveMigration } from "../../../src/migration/live-migration";
import { sleep } from "../../../src/migration/ports";
import { releaseTarget } from "../../../src/migration/release";
import type { Store } from "../../../src/migration/store";
import type { Display, SourceSnapshot } from "../../../src/migration/target";
import { connectionLost } from "../migration/client";
import { isExpected, type Run, storeOf } from "../migration/command";
import { TargetServer } from "../migration/target";
import { Violation } from "../violation";
import { SourceConnection } from "./connection";
import { pick, type StandbyContext } from "./context";
import type { Engines } from "./engines";
import type { EventfulSource } from "./source";

/** Besides the errors of any migration, faults may cause these. */
const expectedErrors =
  /does not have a complete copy|too far behind|another run has taken over|the source canceled the watch/;

export class StandbyOperator {
  #goal: "cut over" | "release" | undefined;
  #run: Run | undefined;
  #runs = 0;
  readonly #freezesSource: boolean;
  readonly #display: Display;

  constructor(
    private readonly context: StandbyContext,
    private readonly source: EventfulSource,
    private readonly limits: BatchLimits,
    private readonly engines: Engines,
  ) {
    this.#freezesSource = context.rng.below(3) > 0;
    this.#display = { say: context.trace, during: (_line, work) => work(() => {}) };
  }

  get isIdle(): boolean {
    return this.#run === undefined;
  }

  /** Runs the command again and again, until the standby is promoted. */
  promote(goal: "cut over" | "release"): void {
    this.#kill();
    this.#goal = goal;
    this.#start();
  }

  /** Ends the command, and lets the source's clients continue once the leader has resumed. */
  abandon(): void {
    if (this.#goal === undefined) return;
    this.#goal = undefined;
    this.#disturb();
    this.#reopenSource(this.context.truth.standby.takeover !== undefined);
  }

  /** The last step may come from an earlier run. A later one must not start a new migration. */
  promoted(): void {
    if (this.#run?.hasTarget === false) this.#kill();
  }

  #reopenSource(wasPaused: boolean): void {
    const { clock, truth, note } = this.context;
    if (this.#goal !== undefined || truth.standby.isPromoted) return;
    if (!this.isIdle || truth.standby.takeover !== undefined)
      return void clock.after(200, () => this.#reopenSource(wasPaused));
    if (wasPaused) note("resumed after an abandoned cut-over");
    this.source.current.store.isFrozen = false;
    this.source.stopped = "nothing";
  }

  #disturb(): void {
    if (this.context.rng.below(2) === 0) this.#kill();
    else this.#run?.interruption.abort(new Error("interrupted"));
  }

  #kill(): void {
    if (this.#run === undefined) return;
    this.#run.isKilled = true;
    this.#exited(this.#run, "killed");
  }

  #exited(run: Run, how: string): void {
    const { clock, rng, note } = this.context;
    if (this.#run !== run) return;
    note(`command ${how}`);
    this.#run = undefined;
    run.interruption.abort(new Error("exited"));
    clock.after(100 + rng.below(2_000), () => this.#start());
  }

  #start(): void {
    const { clock, rng, truth, hasFaults, fail, trace } = this.context;
    if (this.#goal === undefined || !this.isIdle || truth.standby.isPromoted) return;
    const interruption = new AbortController();
    const run: Run = (this.#run = {
      clock,
      rng,
      hasFaults,
      fail,
      interruption,
      isKilled: false,
      hasTarget: false,
    });
    const id = `run-${++this.#runs}`;
    trace(`${id} starts to ${this.#goal}`);
    clock.after(
      rng.below(pick(rng, 500, 3_000, 30_000)),
      () => hasFaults() && this.#run === run && this.#disturb(),
    );
    (this.#goal === "release" ? this.#release(run, id) : this.#cutOver(run, id)).then(
      () => {
        if (!truth.standby.isPromoted)
          fail(new Violation("standby: the command is done without a promotion"));
        this.#exited(run, "done");
      },
      (error: unknown) => {
        if (run.isKilled) return;
        const text = messageOf(error);
        if (!isExpected(error, interruption.signal) && !expectedErrors.test(text))
          fail(new Violation(`standby: the command failed: ${text}`));
        trace(text);
        this.#exited(run, "failed");
      },
    );
  }

  async #cutOver(run: Run, id: string): Promise<void> {
    using source = storeOf("--from", ["source"], run, new SourceConnection(this.source));
    using store = this.#targetStore(run);
    const display = this.#display;
    const choice = await chooseTarget(source, store, { display, limits: this.limits, run: id });
    using target = await choice.open();
    run.hasTarget = true;
    await new LiveMigration(source, store, target, {
      freezesSource: this.#freezesSource,
      hasSourceUsers: choice.earlier?.hasSourceUsers,
      display,
      takeSnapshot: (side) => this.#snapshotOf(side),
      following() {},
      isToldToCutOver: () => {
        if (run.isKilled || run.rng.below(3) > 0) return this.source.stopped !== "nothing";
        // Users can change even on a frozen source.
        this.source.stopped = this.#freezesSource ? "changes of users" : "all writes";
        return true;
      },
    }).run();
  }

  /** A cut-over reads only the users of a snapshot, because it makes no second copy. */
  async #snapshotOf(side: Store): Promise<SourceSnapshot> {
    const { clock, rng, serving } = this.context;
    await side.revision();
    const leader = serving().find(({ member }) => member!.view.isLeader)?.member;
    const auth = side.flag === "--from" ? this.source.current.store.auth : leader?.state.auth.contents();
    if (auth === undefined) throw connectionLost();
    await sleep(clock, rng.below(500), side.signal);
    return {
      ...this.source.current.snapshot(),
      auth: () => auth,
      rows() {
        throw new Violation("standby: the cut-over copies the keys again");
      },
    };
  }

  async #release(run: Run, id: string): Promise<void> {
    using store = this.#targetStore(run);
    const say = (text: string): void => {
      // The command reports nothing before it has taken over.
      run.hasTarget = true;
      this.#display.say(text);
    };
    await releaseTarget(store, { ...this.#display, say }, this.#runs % 2 ? "remove" : "keep", id);
  }

  #targetStore(run: Run): Store {
    const { serving, truth } = this.context;
    const server = new TargetServer(run.clock, run.rng, serving, truth.model, (host) =>
      this.engines.takeoverOf(host),
    );
    return storeOf(
      "--to",
      serving().map(({ name }) => name),
      run,
      server,
    );
  }
}
