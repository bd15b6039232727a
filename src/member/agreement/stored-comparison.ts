/**
 * On the leader: collects the hashes of all members' stored state at one applied index, and sends each member its
 * verdict. The index is the leader's last one, which no member has passed yet, so a comparison needs no log entry.
 */
import { assert, InvariantError } from "../../base/assert";
import { isMajority } from "../../base/domain/majority";
import { isRefusal, messageOf } from "../../base/errors";
import { hexId, type MemberId, noMember } from "../../base/ids";
import { OncePerMinute } from "../../base/log";
import type { Raft } from "../../consensus/raft";
import { differingParts, type StoredHashes } from "../../state/database/stored-hashes";
import { replicatedParts } from "../../state/database/stored-tables";
import type { StateMachine } from "../../state/state-machine";
import type { FromMember, Uses } from "../parts";
import type { Peers } from "../ports";
import { compareStoredMethod, type StoredVerdict, storedVerdictMethod } from "./stored-evidence";
import { type ScanRequest, storedHashesMethod } from "./stored-scans";

/** A member is left out after this many timeouts in a row. */
const timeoutsMax = 3;
const alarmLeadMs = 1_000;

interface ComparisonParts extends Uses<"view" | "clock" | "report"> {
  readonly member: FromMember<"id" | "calls" | "stopping" | "pause">;
  readonly state: Pick<StateMachine, "cluster" | "featureLevel">;
  readonly raft: Pick<Raft, "status">;
  readonly peers: Pick<Peers, "activeSinceMs">;
  /** Whether a member whose keys differ also gets a CORRUPT alarm, as `--corrupt-check-time` promises. */
  readonly alarmsForKeys: boolean;
  readonly raiseAlarms: (ids: readonly MemberId[], hasMajority: boolean) => Promise<void>;
}

/** A member gets no verdict if the responses neither form a majority of the voters nor contradict each other. */
export function verdictsOf(
  responses: ReadonlyMap<MemberId, StoredHashes>,
  voters: readonly MemberId[],
): Map<MemberId, StoredVerdict> {
  const votes = voters.map((id) => responses.get(id)).filter((hashes) => hashes !== undefined);
  const majority = votes.find((one) =>
    isMajority(votes.filter((other) => differingParts(one, other).length === 0).length, voters.length),
  );
  const verdicts = new Map<MemberId, StoredVerdict>();
  for (const [id, hashes] of responses) {
    const parts = majority === undefined ? differingParts(...votes) : differingParts(majority, hashes);
    if (majority !== undefined)
      verdicts.set(id, { outcome: parts.length === 0 ? "equal" : "differs", parts });
    else if (parts.length > 0) verdicts.set(id, { outcome: "no-majority", parts });
  }
  const spared = voters.filter((id) => verdicts.get(id)?.outcome !== "differs");
  assert(
    voters.length === 0 || isMajority(spared.length, voters.length),
    "a comparison fences only a minority",
  );
  return verdicts;
}

export class StoredComparison {
  readonly #skips: OncePerMinute;
  #isRunning = false;
  #rounds = 0;

  constructor(private readonly parts: ComparisonParts) {
    const { member, view, clock, report } = parts;
    this.#skips = new OncePerMinute(() => clock.monotonicMs());
    member.calls.answer(compareStoredMethod, (_, from) => {
      if (this.#isRunning || !view.isLeader) return;
      this.#isRunning = true;
      this.#compare(from)
        .catch((error: unknown) => {
          if (error instanceof InvariantError) throw error;
          if (!member.stopping)
            report("warn", "could not compare the members' data", { error: String(error) });
        })
        .finally(() => {
          this.#isRunning = false;
        });
    });
  }

  async #compare(requester: MemberId): Promise<void> {
    const { member, state, report, alarmsForKeys, raiseAlarms } = this.parts;
    const first = await this.#round(requester);
    const suspects = [...first].filter(([, { outcome }]) => outcome !== "equal");
    for (const [id, verdict] of first) if (verdict.outcome === "equal") this.#send(id, verdict);
    if (suspects.length === 0) return;
    report("warn", "stored state differs between members; comparing again", {
      members: suspects.map(([id]) => hexId(id)),
      parts: [...new Set(suspects.flatMap(([, { parts }]) => parts))],
    });
    for (const [id, { parts }] of suspects) this.#send(id, { outcome: "unconfirmed", parts });
    const second = await this.#round(noMember);
    const confirmed = new Map(
      [...second].filter(([id, { outcome }]) => outcome === "equal" || outcome === first.get(id)?.outcome),
    );
    const { voters } = state.cluster.configuration();
    if (voters.every((id) => confirmed.get(id)?.outcome === "no-majority")) await raiseAlarms(voters, false);
    const alarmed = [...confirmed].filter(
      ([, { outcome, parts }]) => outcome === "differs" && parts.includes("revisions"),
    );
    if (alarmsForKeys && alarmed.length > 0) {
      // The alarm comes first, because a fenced member can neither propose nor apply it.
      await raiseAlarms(
        alarmed.map(([id]) => id),
        true,
      );
      await member.pause(alarmLeadMs);
    }
    for (const [id, verdict] of confirmed) this.#send(id, verdict);
  }

  /** A member whose verdict is lost asks for another comparison. */
  #send(id: MemberId, verdict: StoredVerdict): void {
    void Promise.allSettled([this.parts.member.calls.call(id, storedVerdictMethod, verdict)]);
  }

  /** Ends early if `requester` cannot take part, so that it need not wait for a long round without it. */
  async #round(requester: MemberId): Promise<Map<MemberId, StoredVerdict>> {
    const { member, state, raft, view, report } = this.parts;
    const { term, lastIndex: index } = raft.status();
    const request = { round: `${term}.${++this.#rounds}`, index };
    const responses = new Map<MemberId, StoredHashes>();
    let isWanted = true;
    const continues = () => isWanted && view.isLeader && view.term === term;
    const collect = async ({ ID }: { ID: MemberId }): Promise<void> => {
      try {
        const hashes = await this.#hashesOf(ID, request, continues);
        if (hashes !== undefined) responses.set(ID, hashes);
      } catch (error) {
        if (ID === requester) isWanted = false;
        if (member.stopping) return;
        const fields = { member: hexId(ID), reason: messageOf(error) };
        this.#skips.run(fields.member, (suppressed) =>
          report("info", "skipped a member in the comparison of stored state", { ...fields, suppressed }),
        );
      }
    };
    await Promise.all(state.cluster.members().map(collect));
    return verdictsOf(responses, state.cluster.configuration().voters);
  }

  async #hashesOf(
    id: MemberId,
    request: ScanRequest,
    continues: () => boolean,
  ): Promise<StoredHashes | undefined> {
    const { member, peers, state } = this.parts;
    // The feature level may rise during a round. Read it now, so that all accepted responses cover the same data.
    const expectedParts = replicatedParts(state.featureLevel).sort().join();
    if (id !== member.id && peers.activeSinceMs(id) === undefined) return undefined;
    for (let timeouts = 0; continues();) {
      try {
        const { hashes } = await member.calls.call(id, storedHashesMethod, request);
        timeouts = 0;
        if (hashes === undefined) continue;
        if (Object.keys(hashes).sort().join() === expectedParts) return hashes;
        throw new Error("its release stores other kinds of data");
      } catch (error) {
        if (!isRefusal(error, "timeout") || ++timeouts === timeoutsMax) throw error;
      }
    }
    return undefined;
  }
}
