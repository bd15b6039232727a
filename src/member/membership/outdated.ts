/** What an operator is told while outdated members (R18) keep the cluster from electing a leader. */
import { isMajority } from "../../base/domain/majority";
import { hexId, type MemberId } from "../../base/ids";
import { listOf } from "../../base/text/format";
import type { Uses } from "../parts";

/** The names of all voters, and of those that cannot vote, grouped by cause. */
export interface Electorate {
  readonly voters: readonly string[];
  readonly outdated: readonly string[];
  readonly unreachable: readonly string[];
  /** These are running, but cannot vote for another reason. */
  readonly idle: readonly string[];
}

export function outdatedText(names: readonly string[]): string {
  return names.length === 1
    ? `${listOf(names)} is outdated: its data is an old copy, so its vote does not count`
    : `${listOf(names)} are outdated: their data is an old copy, so their votes do not count`;
}

/** An old machine answers in place of its member, so the member's current data may be intact on another machine. */
export function elsewhereAdvice(names: readonly string[]): string {
  const them = names.length === 1 ? "it" : "them";
  return `If the current data of ${listOf(names)} still exists, for example on another machine, stop ${them} first, and start ${them} with that data`;
}

/** The members whose start would allow an election. Outdated ones help only if all voters take part. */
export function membersToStart({ voters, outdated, unreachable, idle }: Electorate): string[] {
  const current = voters.filter((name) => !outdated.includes(name) && !idle.includes(name));
  if (isMajority(current.length, voters.length)) return unreachable.filter((name) => current.includes(name));
  return idle.length === 0 ? [...unreachable] : [];
}

/**
 * For logs and wait reasons. `force` says how to force a recovery. It names no member, because only the status compares
 * the logs of all of them.
 */
export function outdatedAdvice(electorate: Electorate, force: string): string {
  const missing = membersToStart(electorate);
  const start = missing.length === 0 ? "" : `Start ${listOf(missing)}. `;
  return (
    `there is no leader, and ${outdatedText(electorate.outdated)}. ${start}${elsewhereAdvice(electorate.outdated)}. ` +
    `If that is not possible, ${force} the most up-to-date member that is not outdated, which keelson status names`
  );
}

/** An election normally ends within this time, even if a member is outdated. */
const patienceMs = 5_000;

export class OutdatedVoters {
  #noneAtMs: number;
  #reported = "";

  constructor(private readonly parts: Uses<"self" | "clock" | "raft" | "state" | "peers" | "report">) {
    this.#noneAtMs = parts.clock.monotonicMs();
  }

  /** Undefined unless this member has no leader, and knows of an outdated voter that is not among `idle`. */
  electorate(idle: readonly string[] = []): Electorate | undefined {
    const { self, raft, state, peers } = this.parts;
    const { outdated: ids } = raft.briefStatus();
    if (ids.length === 0) return undefined;
    const voters = state.cluster.members().filter(({ isLearner }) => !isLearner);
    const names = (matches: (id: MemberId) => boolean): string[] =>
      voters.flatMap(({ ID, name }) => (matches(ID) ? name || hexId(ID) : [])).sort();
    // An idle member may have been emptied since the election.
    const outdated = names((id) => ids.includes(id)).filter((name) => !idle.includes(name));
    if (outdated.length === 0) return undefined;
    const unreachable = names((id) => id !== self && peers.newestLevel(id) === undefined);
    return { voters: names(() => true), outdated, unreachable, idle };
  }

  /** Logs the advice. Must be called every second outside managed mode, which logs its own. */
  check(): void {
    const { clock, report } = this.parts;
    const electorate = this.electorate();
    if (electorate === undefined) this.#noneAtMs = clock.monotonicMs();
    const isLasting = electorate !== undefined && clock.monotonicMs() - this.#noneAtMs >= patienceMs;
    const message = isLasting ? outdatedAdvice(electorate, "use --force-new-cluster on") : "";
    if (message !== "" && message !== this.#reported) report("warn", message, {});
    this.#reported = message;
  }
}
