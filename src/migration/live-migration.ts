/** A live migration between two clusters: copies the data, follows new writes, cuts over and compares hashes. */
import { wasRefused } from "../client/grpc-client";
import { assert } from "../base/assert";
import { messageOf } from "../base/errors";
import { countOf } from "../base/text/format";
import type { Revision } from "../base/ids";
import type { Contents } from "../storage/etcd-files/import";
import type { Progress } from "../storage/snapshot-file";
import { AuthCopier, type AuthOptions } from "./auth-copier";
import { Comparer, type Comparison, HashesDiffer } from "./compare";
import {
  type FailureFacts,
  mayUnfreeze,
  nextStep,
  quietMs,
  type Rehearsal,
  remainingPreparation,
  type Step,
} from "./cut-over-rules";
import { FellBehind, Follower } from "./follower";
import { LeaseCopier } from "./lease-copier";
import { sleep, timeout } from "./ports";
import { compactionAfter } from "./source";
import { answerOf, callTimeoutMs } from "./cluster-reader";
import { CorruptCluster, type Store } from "./store";
import { type SourceSnapshot, type StandbyControl, Superseded, type Target } from "./target";

export interface LiveMigrationOptions extends AuthOptions {
  readonly freezesSource: boolean;
  takeSnapshot(of: Store, progress: Progress): Promise<SourceSnapshot>;
  /** Called once, when the target has caught up. */
  following(): void;
  isToldToCutOver(): boolean;
}

export interface MigrationResult extends Pick<Contents, "keys" | "leases" | "users" | "roles"> {
  /** The last revision of the source. */
  readonly revision: Revision;
  readonly comparedBy: Comparison;
  readonly sourceFrozen: boolean;
}

const pollMs = 200;
/** How long a failed run waits for the target to tell whether another run has taken over. */
const supersededTimeoutMs = 2_000;
/** How often leases and compactions are synced to the target, and progress is reported. */
const upkeepIntervalMs = 10_000;
/**
 * The migration fails after this many copy attempts in a row. A new attempt is needed whenever the source compacts
 * revisions that the target has not received yet.
 */
const copiesMax = 3;
const stopWritesText =
  "waiting for writes to the source to stop; stop its clients, or omit --freeze-source=false";

/** The state that lasts as long as one watch on the source. */
interface Watch {
  readonly follower: Follower;
  changedAtMs: number;
  hasAskedToStopWrites: boolean;
}

export class LiveMigration {
  readonly #auth: AuthCopier;
  readonly #leases: LeaseCopier;
  readonly #comparer: Comparer;
  #hasCompared = false;
  #rehearsals: Rehearsal[] = [];
  #compactedRevision: Revision = 0;
  #hasCaughtUp = false;
  #isFrozen = false;
  #hasFreezeFailed = false;
  #hasWeakFreeze = false;
  #copies = 0;
  #upkeep = { atMs: 0, revision: 0 };

  constructor(
    readonly source: Store,
    readonly store: Store,
    readonly target: Target,
    readonly options: LiveMigrationOptions,
  ) {
    this.#auth = new AuthCopier(source, store, target, options, (side) => this.#snapshot(side));
    this.#leases = new LeaseCopier(source, target);
    this.#comparer = new Comparer(source, store, target, options.display);
  }

  async run(): Promise<MigrationResult> {
    const { source, store, target } = this;
    const wasFrozen = (this.#isFrozen = await source.isFrozen());
    this.#hasWeakFreeze = await source.hasWeakFreeze();
    let isFinishing = false;
    try {
      const comparedBy = await (target.standby
        ? this.#cutOverStandby(target.standby)
        : this.#copyAndFollow());
      const keys = await store.count();
      isFinishing = true;
      await target.finish();
      const { users = [], roles = [] } = this.#auth.copied ?? {};
      const counts = { keys, leases: this.#leases.size, users: users.length, roles: roles.length };
      return { revision: target.revision, ...counts, comparedBy, sourceFrozen: this.#isFrozen };
    } catch (error) {
      throw await this.#giveUp(error, { isFrozen: this.#isFrozen, wasFrozen, isFinishing });
    }
  }

  /** Unfreezes the source if that is safe, and returns the error to report. */
  async #giveUp(cause: unknown, facts: Omit<FailureFacts, "isSuperseded">): Promise<Error> {
    const { source } = this;
    let superseded: Superseded | undefined;
    if (cause instanceof Superseded) superseded = cause;
    else if (facts.isFrozen && !facts.isFinishing) superseded = await this.#findTakeover(cause);
    if (mayUnfreeze({ ...facts, isSuperseded: superseded !== undefined })) {
      using deadline = timeout(source.clock, callTimeoutMs);
      source.signal = deadline.signal;
      // A failure to unfreeze must not hide the original error. If the source may still be frozen, `#adviceAfter`
      // reports that.
      await this.#unfreeze().catch(() => {});
    }
    await this.target.standby?.resume();
    return superseded ?? new Error(messageOf(cause) + this.#adviceAfter(cause), { cause });
  }

  /** Returns an error if another run has taken over the target. Assumes no takeover if the target is unreachable. */
  async #findTakeover(cause: unknown): Promise<Superseded | undefined> {
    using deadline = timeout(this.store.clock, supersededTimeoutMs);
    this.store.signal = deadline.signal;
    const isSuperseded = await this.target.isSuperseded().catch(() => false);
    return isSuperseded ? new Superseded(". The source remains frozen", { cause }) : undefined;
  }

  #adviceAfter(error: unknown): string {
    const needsNewTarget = error instanceof HashesDiffer || error instanceof CorruptCluster;
    let resume = needsNewTarget ? "" : ". The migration is incomplete; run the same command to resume it";
    if (this.#hasFreezeFailed)
      resume +=
        ". The source could not be frozen; if that recurs, stop its writers and add --freeze-source=false";
    if (!this.#isFrozen) return resume;
    const review =
      this.#hasWeakFreeze && this.#auth.copied?.enabled ? ", and review its users and roles" : "";
    return `${resume}. The source ${this.#hasFreezeFailed ? "may be" : "is"} frozen; unfreeze it with keelson ctl alarm disarm --endpoints ${this.source.options.endpoints.join()}${review}`;
  }

  /** If access has changed under a weak freeze, the source stays frozen, because the next run would copy that change. */
  async #unfreeze(): Promise<void> {
    const hasAccessChanged = async (): Promise<boolean> =>
      this.#hasWeakFreeze && (await this.#auth.hasSourceChanged());
    if (await hasAccessChanged()) return;
    await this.source.freeze(false);
    this.#isFrozen = false;
    // A client may have made a change between the first check and the end of the freeze.
    if (await hasAccessChanged()) await this.#freeze();
  }

  /** The source counts as frozen even if the request fails, because it may have taken effect. */
  async #freeze(): Promise<void> {
    assert(this.options.freezesSource, "--freeze-source=false forbids a new freeze");
    this.#isFrozen = true;
    try {
      await this.source.freeze(true);
    } catch (error) {
      this.#hasFreezeFailed = !this.source.signal.aborted;
      throw error;
    }
  }

  /** The hash at the revision that {@link run} has returned. It is separate, because clients need not wait for it. */
  finalHash(): Promise<string | undefined> {
    return this.#comparer.lastHash(this.#compactedRevision);
  }

  #nowMs(): number {
    return this.source.clock.monotonicMs();
  }

  async #copyAndFollow(): Promise<Comparison> {
    for (;;) {
      try {
        await this.#copy();
        return await this.#followToEnd();
      } catch (error) {
        if (!(error instanceof FellBehind) && !wasRefused(answerOf(error), "compacted")) throw error;
        if (++this.#copies === copiesMax) throw new FellBehind();
        this.options.display.say("the source has compacted revisions that were not copied yet; catching up");
      }
    }
  }

  async #followToEnd(): Promise<Comparison> {
    for (;;) {
      const comparison = await this.#follow();
      if (comparison !== undefined) return comparison;
    }
  }

  /** The standby's leader keeps following until the operator asks for the cut-over. Only the leader closes a gap. */
  async #cutOverStandby(standby: StandbyControl): Promise<Comparison> {
    const { source, options } = this;
    const compare = async (): Promise<void> => {
      await standby.refresh();
      if ((await this.#comparer.compare()) === undefined)
        throw new Error("--to: the standby is too far behind the source to be compared; see keelson status");
      this.#upkeep = { atMs: this.#nowMs(), revision: this.target.revision };
    };
    await compare();
    options.following();
    this.#hasCaughtUp = true;
    while (!options.isToldToCutOver()) {
      await sleep(source.clock, pollMs, source.signal);
      if (this.#nowMs() >= this.#upkeep.atMs + upkeepIntervalMs) await compare();
    }
    // The writes may never stop, so wait before pausing the standby. While paused, it does not copy revoked permissions.
    if (!options.freezesSource && !this.#isFrozen) await this.#awaitQuietSource();
    await standby.takeOver();
    options.display.say("paused the standby");
    return this.#followToEnd();
  }

  async #awaitQuietSource(): Promise<void> {
    const { source, options } = this;
    const staysQuiet = async (): Promise<boolean> => {
      const before = await source.revision();
      await sleep(source.clock, quietMs, source.signal);
      return (await source.revision()) === before;
    };
    if (await staysQuiet()) return;
    options.display.say(stopWritesText);
    while (!(await staysQuiet()));
  }

  async #copy(): Promise<void> {
    using opened = new DisposableStack();
    let taken: SourceSnapshot | undefined;
    const snapshot = async () => (taken ??= opened.use(await this.#snapshot()));
    // Users and roles are copied first, so that the keys are never on the target without access control.
    await this.#auth.copy(snapshot, this.#hasWeakFreeze);
    await this.target.begin();
    let copied: SourceSnapshot | undefined;
    await this.target.copy(async () => (copied = await snapshot()));
    this.#leases.forget();
    this.#comparer.forget();
    if (copied !== undefined) await this.#comparer.compareSnapshot(copied);
    this.#hasCompared = false;
    this.#rehearsals = [];
    this.#upkeep = { atMs: this.#nowMs(), revision: this.target.revision };
  }

  #snapshot(of = this.source): Promise<SourceSnapshot> {
    const { options } = this;
    return options.display.during(
      `taking a snapshot of the ${of === this.source ? "source" : "target"}`,
      (progress) => options.takeSnapshot(of, progress),
    );
  }

  /** Applies the source's writes until the cut-over. Returns undefined if the watch stalls and must be reopened. */
  async #follow(): Promise<Comparison | undefined> {
    const { source, target, options } = this;
    using follower = new Follower(source, target.revision);
    const watch: Watch = { follower, changedAtMs: this.#nowMs(), hasAskedToStopWrites: false };
    for (;;) {
      const startedAtMs = this.#nowMs();
      const before = target.revision;
      if (!(await this.#catchUp(watch, startedAtMs))) return undefined;
      const preparation = remainingPreparation({
        startedAtMs,
        endedAtMs: this.#nowMs(),
        hasCompared: this.#hasCompared,
        isFrozen: this.#isFrozen,
      });
      if (preparation === "compareBulk") await this.#compareBulk();
      if (preparation !== undefined) continue;
      this.#copies = 0;
      if (!this.#hasCaughtUp) options.following();
      this.#hasCaughtUp = true;
      const step = nextStep({
        isToldToCutOver: options.isToldToCutOver(),
        freezesSource: options.freezesSource,
        isFrozen: this.#isFrozen,
        rehearsals: this.#rehearsals,
        roundStartedAtMs: startedAtMs,
        changedAtMs: watch.changedAtMs,
      });
      const comparison = await this.#takeStep(step, watch, target.revision > before);
      if (comparison !== undefined) return comparison;
      if (target.revision > before) watch.changedAtMs = this.#nowMs();
    }
  }

  /** Runs one round: applies the writes up to the source's current revision. Returns false if the watch stalls. */
  async #catchUp(watch: Watch, startedAtMs: number): Promise<boolean> {
    const { source, target } = this;
    if (await target.isSuperseded()) throw new Superseded();
    const goal = await source.revision();
    if (goal < target.revision)
      throw new Error(`--from: the source's revision decreased from ${target.revision} to ${goal}`);
    // A round lasts at least `pollMs`, even if the target reaches `goal` sooner, unless the source is frozen.
    // Without this minimum, `source.revision()` would be called after every write.
    const isTooShort = (): boolean => !this.#isFrozen && this.#nowMs() < startedAtMs + pollMs;
    const isStalled = watch.follower.watchForStall();
    while (target.revision < goal || isTooShort()) {
      if (await this.#applyNext(watch.follower)) watch.changedAtMs = this.#nowMs();
      else if (isStalled()) return false;
    }
    return true;
  }

  async #compareBulk(): Promise<void> {
    await this.#leases.copy();
    await this.#comparer.compare();
    this.#hasCompared = true;
  }

  /** Returns a comparison only if the step has completed the cut-over. */
  async #takeStep(step: Step, watch: Watch, hasNewWrites: boolean): Promise<Comparison | undefined> {
    const { display } = this.options;
    switch (step) {
      case "follow":
        await this.#applyNext(watch.follower);
        return undefined;
      case "rehearse":
        await this.#rehearse();
        return undefined;
      case "freeze":
        // Copy users and roles now, because any client can change them on a frozen etcd 3.4 or 3.5.
        if (this.#hasWeakFreeze) await this.#refreshAuth();
        display.say('freezing the source: it rejects writes from now on, with the error "corrupt cluster"');
        await this.#freeze();
        return undefined;
      case "awaitQuiet":
        if (hasNewWrites && !watch.hasAskedToStopWrites) {
          display.say(stopWritesText);
          watch.hasAskedToStopWrites = true;
        }
        return undefined;
      case "cutOver":
        return this.#cutOver();
    }
  }

  /** Applies the revisions received from the source. Returns false if none arrives within `pollMs`. */
  async #applyNext(follower: Follower): Promise<boolean> {
    const revisions = await follower.take(pollMs);
    if (revisions.length > 0) {
      await this.#leases.grantFor(revisions);
      await this.target.apply(revisions);
    }
    if (this.#nowMs() >= this.#upkeep.atMs + upkeepIntervalMs && !this.#isFrozen) await this.#keepUp();
    return revisions.length > 0;
  }

  async #copyCompaction(): Promise<void> {
    const compacted = await compactionAfter(this.source, this.#compactedRevision);
    if (compacted !== undefined && compacted <= this.target.revision)
      await this.target.compact((this.#compactedRevision = compacted));
  }

  async #keepUp(): Promise<void> {
    const { source, target } = this;
    const { revision } = target;
    await this.#leases.copy();
    await this.#comparer.compareChanges();
    await this.#copyCompaction();
    const perSecond = Math.ceil(
      (1_000 * (revision - this.#upkeep.revision)) / (this.#nowMs() - this.#upkeep.atMs),
    );
    if (perSecond > 0)
      this.options.display.say(
        `at revision ${revision}, ${countOf((await source.revision()) - revision)} behind, ${countOf(perSecond)} revisions/s`,
      );
    this.#upkeep = { atMs: this.#nowMs(), revision };
  }

  async #rehearse(): Promise<void> {
    const startedAtMs = this.#nowMs();
    if (this.#rehearsals.length === 0) {
      await this.#refreshAuth();
      await this.#comparer.includeReturnedMembers();
    }
    const comparison = await this.#compareAndCopyLeases();
    this.#rehearsals.push({ durationMs: this.#nowMs() - startedAtMs, hasCompared: comparison !== undefined });
  }

  async #compareAndCopyLeases(): Promise<Comparison | undefined> {
    await this.source.requireIntact();
    const comparison = await this.#comparer.compare();
    if (this.target.isExact) await this.#copyCompaction();
    await this.#leases.copyExactly();
    return comparison;
  }

  async #refreshAuth(): Promise<void> {
    using opened = new DisposableStack();
    await this.#auth.copy(async () => opened.use(await this.#snapshot()), this.#hasWeakFreeze);
  }

  /** Compares both clusters, then syncs leases and users. Returns undefined if the source was written to meanwhile. */
  async #cutOver(): Promise<Comparison | undefined> {
    if (!this.#isFrozen) await this.#comparer.includeReturnedMembers();
    const comparison = await this.#compareAndCopyLeases();
    // Users and roles can change even on a frozen source, and the revision check below cannot detect that. So copy them
    // as late as possible.
    await this.#refreshAuth();
    if (this.#isFrozen && !(await this.#isFreezeInEffect())) {
      this.options.display.say("the source accepts writes despite the freeze; freezing it again");
      for (const on of [false, true]) await this.source.freeze(on);
      return undefined;
    }
    return (await this.source.revision()) === this.target.revision ? comparison : undefined;
  }

  /** etcd 3.4 and 3.5 can accept writes again while the alarm is still listed, so test them with a write. */
  #isFreezeInEffect(): Promise<boolean> {
    return this.#hasWeakFreeze ? this.source.rejectsWrites() : this.source.isFrozen();
  }
}
