/** The leader asks all members how they are, so that each step rests on fresh answers. */
import { Type } from "@sinclair/typebox";
import type { LogIndex, MemberId } from "../../base/ids";
import type { Uses } from "../parts";
import { unlessExpected } from "../membership/quorum-guard";
import { json, peerMethod } from "../requests/peer-method";
import { type Probe, ProbeShape } from "./protocol";

/** Release 0.8.0 requires `index`, although it does not use it. */
const ProbeRequestShape = Type.Object({ index: Type.Integer({ minimum: 0 }) });

export const probeMethod = peerMethod("managed-probe", json(ProbeRequestShape), json(ProbeShape));

export type ProbeParts = Uses<"self" | "raft" | "state" | "calls" | "peers" | "clock" | "electionTimeoutMs">;

interface Observation {
  /** Undefined if the member did not answer the latest probe. */
  readonly probe: Probe | undefined;
  readonly isInSync: boolean;
  readonly appliedIndex: LogIndex;
  readonly answeredAtMs: number;
  readonly advancedAtMs: number;
}

/** A member is in sync if it has applied what was committed this long ago. Under load, none has the latest entry. */
const lagMs = 500;

/** The observations of one term. */
export class Probes {
  #observed = new Map<MemberId, Observation>();
  /** Earlier commit indexes, oldest first. */
  #commits: { readonly index: LogIndex; readonly atMs: number }[] = [];

  constructor(private readonly parts: ProbeParts) {}

  /** Must be called regularly, also while nothing is probed. */
  noteCommit(): void {
    const { raft, clock } = this.parts;
    const atMs = clock.monotonicMs();
    this.#commits.push({ index: raft.briefStatus().commit, atMs });
    while (this.#commits.length > 1 && atMs - this.#commits[1]!.atMs >= lagMs) this.#commits.shift();
  }

  async refresh(): Promise<void> {
    const { state, clock } = this.parts;
    this.noteCommit();
    const needed = this.#commits[0]!.index;
    const ids = state.cluster.members().map(({ ID }) => ID);
    const probes = await Promise.all(ids.map((id) => this.#ask(id)));
    const nowMs = clock.monotonicMs();
    const observe = (probe: Probe | undefined, before: Observation | undefined): Observation => {
      const isInSync = probe !== undefined && probe.isHealthy && probe.appliedIndex >= needed;
      const appliedIndex = probe?.appliedIndex ?? before?.appliedIndex ?? 0;
      const hasAdvanced = before === undefined || isInSync || appliedIndex > before.appliedIndex;
      return {
        probe,
        isInSync,
        appliedIndex,
        answeredAtMs: before === undefined || probe !== undefined ? nowMs : before.answeredAtMs,
        advancedAtMs: hasAdvanced ? nowMs : before.advancedAtMs,
      };
    };
    this.#observed = new Map(ids.map((id, at) => [id, observe(probes[at], this.#observed.get(id))]));
  }

  async #ask(id: MemberId): Promise<Probe | undefined> {
    const { self, calls, peers, electionTimeoutMs } = this.parts;
    if (id !== self && peers.activeSinceMs(id) === undefined) return undefined;
    return unlessExpected(calls.call(id, probeMethod, { index: 0 }, electionTimeoutMs));
  }

  answerOf(id: MemberId): Probe | undefined {
    return this.#observed.get(id)?.probe;
  }

  isInSync(id: MemberId): boolean {
    return this.#observed.get(id)?.isInSync ?? false;
  }

  /** Zero unless the latest probe has failed. An overloaded leader probes rarely, which says nothing about the members. */
  silentMs(id: MemberId): number {
    const { probe, answeredAtMs } = this.#observed.get(id) ?? {};
    return id === this.parts.self || probe !== undefined ? 0 : this.#since(answeredAtMs);
  }

  stalledMs(id: MemberId): number {
    return this.#since(this.#observed.get(id)?.advancedAtMs);
  }

  #since(atMs: number | undefined): number {
    return atMs === undefined ? 0 : this.parts.clock.monotonicMs() - atMs;
  }
}
