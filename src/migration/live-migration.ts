/** A live migration between two clusters: copies the data, follows new writes, cuts over and compares hashes. */
import { wasRefused } from "../client/grpc-client";
import { messageOf } from "../base/errors";
import { countOf } from "../base/text/format";
import type { Revision } from "../base/ids";
import type { AuthContents } from "../state/auth/auth-table";
import { droppedRevocationsWarning, revocationsText } from "../state/auth/restored-access";
import type { Contents } from "../storage/etcd-files/import";
import type { Progress } from "../storage/snapshot-file";
import { Comparer, type Comparison, HashesDiffer } from "./compare";
import { FellBehind, Follower } from "./follower";
import { accessChanges, frozenAccessLoss, withAuthOf } from "./kept-auth";
import { LeaseCopier } from "./lease-copier";
import { refusalOf } from "./losses";
import { timeout } from "./ports";
import { missingLogin } from "./report";
import { compactionAfter, hasSameAuth } from "./source";
import { answerOf, callTimeoutMs, CorruptCluster, type Store } from "./store";
import { changedAfterChecks, type Display, type SourceSnapshot, Superseded, type Target } from "./target";

export interface LiveMigrationOptions {
  readonly freezesSource: boolean;
  /** The codes of the losses that the user has confirmed. */
  readonly discards?: readonly string[] | undefined;
  /** The target's auth revision before the checks. */
  readonly checkedAuthRevision?: number | undefined;
  /** An interrupted run has copied users, which the source may have deleted since. */
  readonly hasSourceUsers?: boolean | undefined;
  readonly display: Display;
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
/** Without --freeze-source, the cut-over waits until the source has had no writes for this long. */
const quietMs = 2_000;
/** How often leases and compactions are synced to the target, and progress is reported. */
const upkeepIntervalMs = 10_000;
/**
 * The migration fails after this many copy attempts in a row. A new attempt is needed whenever the source compacts
 * revisions that the target has not received yet.
 */
const copiesMax = 3;
/** The source is frozen once a rehearsal of the cut-over takes less than this, or after `rehearsalsMax` of them. */
const rehearsalMs = 500;
const rehearsalsMax = 4;

export class LiveMigration {
  #auth: AuthContents | undefined;
  /** The target's own users, if it has authentication enabled and the source does not. */
  #ownAuth: AuthContents | undefined;
  readonly #leases: LeaseCopier;
  readonly #comparer: Comparer;
  #hasCompared = false;
  #rehearsals = 0;
  #compactedRevision: Revision = 0;
  #hasCaughtUp = false;
  #isFrozen = false;
  #hasWeakFreeze = false;
  /** Any other auth revision on the target means that a client has changed its users or roles. */
  #ownAuthRevision: number | undefined;
  #copies = 0;
  #upkeep = { atMs: 0, revision: 0 };

  constructor(
    readonly source: Store,
    readonly store: Store,
    readonly target: Target,
    readonly options: LiveMigrationOptions,
  ) {
    this.#leases = new LeaseCopier(source, target);
    this.#comparer = new Comparer(source, store, target, options.display);
  }

  async run(): Promise<MigrationResult> {
    const { source, store, target } = this;
    const wasFrozen = (this.#isFrozen = await source.isFrozen());
    this.#hasWeakFreeze = await source.hasWeakFreeze();
    this.#ownAuthRevision = this.options.checkedAuthRevision;
    let isFinishing = false;
    try {
      const comparedBy = await this.#copyAndFollow();
      const keys = await store.count();
      isFinishing = true;
      await target.finish();
      const { users = [], roles = [] } = this.#auth ?? {};
      const counts = { keys, leases: this.#leases.size, users: users.length, roles: roles.length };
      return { revision: target.revision, ...counts, comparedBy, sourceFrozen: this.#isFrozen };
    } catch (error) {
      // The other run may have cut over, so the source must stay frozen. An unreachable target counts as not taken over.
      if (error instanceof Superseded) throw error;
      if (this.#isFrozen && !isFinishing) {
        using deadline = timeout(store.clock, quietMs);
        store.signal = deadline.signal;
        if (await target.isSuperseded().catch(() => false))
          throw new Superseded(". The source remains frozen", { cause: error });
      }
      const advice =
        error instanceof HashesDiffer || error instanceof CorruptCluster
          ? ""
          : ". The migration is incomplete; run the same command to resume it";
      // If this run froze the source, unfreeze it. But leave it frozen once `target.finish()` has been called, because
      // both clusters could otherwise accept writes.
      if (this.#isFrozen && !wasFrozen && !isFinishing) {
        using deadline = timeout(source.clock, callTimeoutMs);
        source.signal = deadline.signal;
        // If this fails, the error below reports that the source is still frozen.
        await this.#unfreeze().catch(() => {});
      }
      const review = this.#hasWeakFreeze && this.#auth?.enabled ? ", and review its users and roles" : "";
      const frozen = this.#isFrozen
        ? `. The source is frozen; unfreeze it with keelson ctl alarm disarm --endpoints ${source.options.endpoints.join()}${review}`
        : "";
      throw new Error(messageOf(error) + advice + frozen, { cause: error });
    }
  }

  /** If access has changed under a weak freeze, the source stays frozen, because the next run would copy that change. */
  async #unfreeze(): Promise<void> {
    const { source } = this;
    const copied = this.#auth;
    const isUnchanged = async () => {
      if (!this.#hasWeakFreeze || !copied?.enabled || (await hasSameAuth(source, copied))) return true;
      using snapshot = await this.#snapshot();
      return snapshot.auth().enabled && accessChanges(copied, snapshot.auth()).length === 0;
    };
    if (!(await isUnchanged())) return;
    await source.freeze(false);
    this.#isFrozen = false;
    if (await isUnchanged()) return;
    await source.freeze((this.#isFrozen = true));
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
        for (;;) {
          const comparison = await this.#follow();
          if (comparison !== undefined) return comparison;
        }
      } catch (error) {
        if (!(error instanceof FellBehind) && !wasRefused(answerOf(error), "compacted")) throw error;
        if (++this.#copies === copiesMax) throw new FellBehind();
        this.options.display.say("the source has compacted revisions that were not copied yet; catching up");
      }
    }
  }

  async #copy(): Promise<void> {
    using opened = new DisposableStack();
    let taken: SourceSnapshot | undefined;
    const snapshot = async () => (taken ??= opened.use(await this.#snapshot()));
    // Users and roles are copied first, so that the keys are never on the target without access control.
    await this.#copyAuth(snapshot);
    await this.target.begin();
    let copied: SourceSnapshot | undefined;
    await this.target.copy(async () => (copied = await snapshot()));
    this.#leases.forget();
    this.#comparer.forget();
    if (copied !== undefined) await this.#comparer.compareSnapshot(copied);
    this.#hasCompared = false;
    this.#rehearsals = 0;
    this.#upkeep = { atMs: this.#nowMs(), revision: this.target.revision };
  }

  #snapshot(of = this.source): Promise<SourceSnapshot> {
    const { options } = this;
    return options.display.during(
      `taking a snapshot of the ${of === this.source ? "source" : "target"}`,
      (progress) => options.takeSnapshot(of, progress),
    );
  }

  /** Copies users and roles if they have changed. If the source has none, the target keeps its own. */
  async #copyAuth(read: () => Promise<SourceSnapshot>): Promise<void> {
    const { source, store } = this;
    const mayBeOutdated = this.#auth === undefined && this.options.hasSourceUsers;
    if (!mayBeOutdated && (await hasSameAuth(source, this.#auth))) return;
    const snapshot = await read();
    const [auth, generations] = [snapshot.auth(), snapshot.generations()];
    if (this.#hasWeakFreeze && (await source.isFrozen())) {
      // The target keeps what it got before the freeze, possibly from an earlier run.
      using own = this.#auth === undefined ? await this.#snapshot(store) : undefined;
      // No source has auth revision 0, so the next call compares again.
      this.#auth ??= { ...own!.auth(), revision: 0n };
      const refusal = refusalOf(frozenAccessLoss(this.#auth, auth), this.options.discards);
      if (refusal !== undefined) throw new Error(refusal);
      return;
    }
    if (Bun.deepEquals(auth, this.#auth)) return;
    const status = await store.callIfKnown("authStatus", {});
    if (status === undefined) {
      // etcd 3.4 cannot import users, but the cluster that they came from still has them.
      using own = await this.#snapshot(store);
      if (accessChanges(own.auth(), auth).length === 0) return void (this.#auth = auth);
    } else if (!auth.enabled && this.#auth === undefined && status.enabled) {
      using own = await this.#snapshot(store);
      this.#ownAuth = own.auth();
    }
    if (auth.enabled && !store.hasCredentials) throw new Error(missingLogin);
    if (this.#ownAuthRevision !== undefined && this.#ownAuthRevision !== (await store.authRevision()))
      throw new Error(changedAfterChecks);
    const { display } = this.options;
    if (this.#auth === undefined)
      display.say(
        "replacing the target's users, passwords and roles: access that was removed only on the target is granted again. " +
          "Issuers are not copied, and the target's own rules admit clients as these users",
      );
    const hasGenerations = await this.target.replaceAuth(withAuthOf(this.#ownAuth, auth), generations);
    this.#auth = auth;
    this.#ownAuthRevision = await store.authRevision();
    if (generations.size === 0) return;
    display.say(
      hasGenerations === true
        ? `copied ${revocationsText(generations)}; reissue any certificates that the target issued for them`
        : droppedRevocationsWarning(generations),
    );
  }

  /** Applies the source's writes until the cut-over. Returns undefined if the watch stalls and must be reopened. */
  async #follow(): Promise<Comparison | undefined> {
    const { source, target, options } = this;
    using follower = new Follower(source, target.revision);
    let changedAtMs = this.#nowMs();
    for (let hasWarned = false; ;) {
      const askedAtMs = this.#nowMs();
      const before = target.revision;
      if (await target.isSuperseded()) throw new Superseded();
      const goal = await source.revision();
      if (goal < before) throw new Error(`--from: the source's revision decreased from ${before} to ${goal}`);
      // The loop runs for at least `pollMs`, even if the target reaches `goal` sooner, unless the source is frozen.
      // Without this minimum, `source.revision()` would be called after every write.
      for (
        let heardAtMs = askedAtMs;
        target.revision < goal || (!this.#isFrozen && this.#nowMs() < askedAtMs + pollMs);
      ) {
        if (await this.#applyNext(follower)) heardAtMs = changedAtMs = this.#nowMs();
        else if (this.#nowMs() > heardAtMs + callTimeoutMs) return undefined;
      }
      // Clients cannot write during the cut-over, so it must be short. If this round of catching up took longer than
      // `quietMs`, do another round first.
      if (this.#nowMs() > askedAtMs + quietMs) continue;
      // Compare the bulk before the operator is asked to stop the writers.
      if (!this.#hasCompared && !this.#isFrozen) {
        await this.#leases.copy();
        await this.#comparer.compare();
        this.#hasCompared = true;
        continue;
      }
      this.#copies = 0;
      if (!this.#hasCaughtUp) options.following();
      this.#hasCaughtUp = true;
      if (!options.isToldToCutOver()) await this.#applyNext(follower);
      else if (options.freezesSource && !this.#isFrozen && this.#rehearsals < rehearsalsMax)
        await this.#rehearse();
      else if (options.freezesSource && !this.#isFrozen) {
        if (this.#hasWeakFreeze) await this.#refreshAuth();
        options.display.say(
          'freezing the source: it rejects writes from now on, with the error "corrupt cluster"',
        );
        this.#isFrozen = true;
        await source.freeze(true);
      } else if (this.#isFrozen || askedAtMs >= changedAtMs + quietMs) {
        const comparison = await this.#cutOver();
        if (comparison !== undefined) return comparison;
      } else if (target.revision > before && !hasWarned) {
        options.display.say(
          "waiting for writes to the source to stop; stop its clients, or use --freeze-source",
        );
        hasWarned = true;
      }
      if (target.revision > before) changedAtMs = this.#nowMs();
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

  /** Does the work of the cut-over while the source still accepts writes, so that little of it is left. */
  async #rehearse(): Promise<void> {
    const startedAtMs = this.#nowMs();
    if (this.#rehearsals++ === 0) {
      await this.#refreshAuth();
      await this.#comparer.includeReturnedMembers();
    }
    const comparison = await this.#compareAndCopyLeases();
    if (comparison !== undefined && this.#nowMs() < startedAtMs + rehearsalMs)
      this.#rehearsals = rehearsalsMax;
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
    await this.#copyAuth(async () => opened.use(await this.#snapshot()));
  }

  /** Compares both clusters, then syncs leases and users. Returns undefined if the source was written to meanwhile. */
  async #cutOver(): Promise<Comparison | undefined> {
    if (!this.#isFrozen) await this.#comparer.includeReturnedMembers();
    const comparison = await this.#compareAndCopyLeases();
    // Users and roles can change even on a frozen source, and the revision check below cannot detect that. So copy them
    // as late as possible.
    await this.#refreshAuth();
    if (
      this.#isFrozen &&
      !(await (this.#hasWeakFreeze ? this.source.rejectsWrites() : this.source.isFrozen()))
    ) {
      this.options.display.say("the source accepts writes despite the freeze; freezing it again");
      for (const on of [false, true]) await this.source.freeze(on);
      return undefined;
    }
    return (await this.source.revision()) === this.target.revision ? comparison : undefined;
  }
}
