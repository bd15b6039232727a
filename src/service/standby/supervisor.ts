/** Makes an empty cluster a standby, and runs the engine while this member is the leader of one. */
import { messageOf, refuse, succeeds } from "../../base/errors";
import { standbyLevel } from "../../base/feature-level";
import type { Term } from "../../base/ids";
import type { Logger } from "../../base/log";
import type { Activity, StandbyHost } from "../../migration/standby/host";
import type { StandbyRecord } from "../../state/standby/record";
import { mayBecomeStandby } from "../../state/standby/rules";
import { LeaderHost, type StandbyMember, standbyOperation } from "./host";

export type RunEngine = (host: StandbyHost, signal: AbortSignal) => Promise<void>;

interface SupervisorParts {
  readonly member: StandbyMember;
  readonly log: Pick<Logger, "info" | "warn" | "error">;
  /** Undefined without `--standby-of`. */
  readonly runEngine: RunEngine | undefined;
  readonly storeSnapshot: () => Promise<string>;
}

const checkMs = { standby: 100, otherwise: 1_000 };
const restartDelayMs = 1_000;
/** The leader resumes following if `keelson migrate` has not renewed its takeover for this long. */
const takeoverTimeoutMs = 20_000;
const connecting: Activity = { kind: "starting", text: "connecting to the source" };

export class StandbySupervisor {
  /** Valid only on the leader. */
  activity = connecting;
  #engine: { readonly term: Term; readonly stop: AbortController } | undefined;
  #takeover: { readonly value: StandbyRecord["takeover"]; readonly seenAtMs: number } | undefined;

  constructor(private readonly parts: SupervisorParts) {}

  get hasSource(): boolean {
    return this.parts.runEngine !== undefined;
  }

  /**
   * Await this before clients are served, because their first write would keep the cluster from becoming a standby.
   * Calls `waiting` repeatedly until then.
   */
  async begin(waiting: () => void = () => {}): Promise<void> {
    const { member, log } = this.parts;
    if (!this.hasSource) return;
    for (let attempt = 1; mayBecomeStandby(member.state); attempt++) {
      if (member.stopping) throw refuse("stopped");
      waiting();
      const begin = standbyOperation({ case: "begin", value: true });
      if ((await member.reachesLevel(standbyLevel)) && (await succeeds(member.write(begin)))) break;
      if (attempt === 2) log.warn("not serving clients yet: --standby-of requires a quorum");
      await member.pause(checkMs.standby);
    }
    const { role } = member.state.standby.record ?? {};
    if (role === "promoted") log.info("ignoring --standby-of, because this cluster has been promoted");
    else if (role !== "standby") log.error("ignoring --standby-of, because this cluster has data of its own");
  }

  /** Runs until the member stops. */
  async run(): Promise<void> {
    const { member } = this.parts;
    member.onStop(() => this.#engine?.stop.abort());
    while (!member.stopping) {
      const { active } = member.state.standby;
      const record = member.view.isLeader ? active : undefined;
      this.#steerEngine(record !== undefined && (record.takeover ?? record.divergence) === undefined);
      await this.#endAbandonedTakeover(record?.takeover);
      await member.pause(active ? checkMs.standby : checkMs.otherwise);
    }
  }

  /** A new engine starts only after the previous one has ended. */
  #steerEngine(isWanted: boolean): void {
    const { member, runEngine } = this.parts;
    const { term } = member.view;
    if (this.#engine !== undefined) {
      if (!isWanted || this.#engine.term !== term) this.#engine.stop.abort();
    } else if (isWanted && runEngine !== undefined) {
      this.#engine = { term, stop: new AbortController() };
      void this.#runEngine(runEngine, term, this.#engine.stop.signal);
    }
  }

  async #runEngine(runEngine: RunEngine, term: Term, signal: AbortSignal): Promise<void> {
    const { member, log } = this.parts;
    const storeSnapshot = async (): Promise<string> => {
      const snapshot = await this.parts.storeSnapshot();
      log.warn("the standby has missed revisions; its earlier history remains in a snapshot", { snapshot });
      return snapshot;
    };
    try {
      // The engine's position must include the steps of earlier leaders, and one of these may have found a divergence.
      await member.linearizable();
      const report = (activity: Activity) => this.#report(activity);
      if (member.state.standby.record!.divergence === undefined)
        await runEngine(new LeaderHost({ member, term, signal, storeSnapshot, report }), signal);
      const reason = member.state.standby.record!.divergence;
      log.error("the standby has stopped following its source, and keeps its data", { reason });
    } catch (error) {
      if (!signal.aborted) {
        this.#report({ kind: "problem", text: messageOf(error) });
        await member.pause(restartDelayMs);
      }
    }
    if (signal.aborted) this.activity = connecting;
    this.#engine = undefined;
  }

  #report(activity: Activity): void {
    const { log } = this.parts;
    const { kind, text } = activity;
    if (text === this.activity.text) return;
    this.activity = activity;
    if (kind === "problem") log.warn("the standby cannot follow its source; retrying", { reason: text });
    else log.info(`standby: ${text}`);
  }

  async #endAbandonedTakeover(takeover: StandbyRecord["takeover"]): Promise<void> {
    const { member, log } = this.parts;
    const nowMs = member.monotonicMs();
    if (!Bun.deepEquals(takeover, this.#takeover?.value))
      this.#takeover = { value: takeover, seenAtMs: nowMs };
    if (takeover === undefined || nowMs < this.#takeover!.seenAtMs + takeoverTimeoutMs) return;
    if (await succeeds(member.write(standbyOperation({ case: "resume", value: takeover.run }))))
      log.warn("keelson migrate has stopped responding; the standby resumes following its source");
  }
}
