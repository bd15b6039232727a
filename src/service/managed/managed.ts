/** What operators do in managed mode: read its state, scale, pause and resume. */
import { refuse, StoreError } from "../../base/errors";
import { hex16, noMember } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { type Model, type NewMembers, newMembers } from "./new-members";
import {
  clusterSizeMax,
  type ManagedState,
  managedStateOf,
  planScale,
  recordOf,
  type ScalePlan,
  waitText,
} from "./state";

/** How long a read waits for the leader's confirmation. */
const confirmMs = 1_500;
const recordPollMs = 20;

export interface ManagedReading extends ManagedState {
  readonly clusterId: string;
  /** True if no quorum has confirmed that this state is current. */
  readonly isStale: boolean;
  readonly warnings: readonly string[];
}

export class ManagedService {
  constructor(
    private readonly member: MemberWith<"cluster" | "membership" | "requests" | "state">,
    private readonly model: Model,
  ) {}

  /** How to start the members that are missing at `size`. Only for root, because it shows this member's settings. */
  newMembers(size: number): NewMembers {
    const record = recordOf(this.member);
    const members = this.member.state.cluster.members();
    const count = record === undefined ? 0 : planScale(size, { record, members }).adds;
    return newMembers({ ...this.model, members, size, count });
  }

  /** Answers without a quorum too, because the state then says what to do. */
  async read(): Promise<ManagedReading> {
    const { managed, clusterId } = this.member;
    await this.#awaitFirstRecord();
    const [isCurrent, waiting] = await Promise.all([this.#confirm(), managed.waitingInCluster()]);
    // Once the cluster is managed, the flag holds nothing up.
    const warned = waiting.filter(({ reason }) => reason === "size-mismatch" && managed.record !== undefined);
    const found = managedStateOf(
      this.member,
      waiting.filter((one) => !warned.includes(one)),
    );
    return { ...found, warnings: warned.map(waitText), clusterId: hex16(clusterId), isStale: !isCurrent };
  }

  /** What `scale` would do now. Refusals: `badClusterSize`, `notManaged`. */
  async plan(size: number): Promise<ScalePlan> {
    const { managed } = this.member;
    if (!Number.isInteger(size) || size < 1 || size > clusterSizeMax) throw refuse("badClusterSize");
    await this.#awaitFirstRecord();
    const isCurrent = await this.#confirm();
    const record = recordOf(this.member);
    if (record === undefined) throw refuse(isCurrent || !managed.isEnabled ? "notManaged" : "noLeader");
    return planScale(size, { record, members: this.member.state.cluster.members() });
  }

  /** Resolves when the size is committed. Members are removed or added afterwards. */
  async scale(size: number): Promise<ScalePlan> {
    const plan = await this.plan(size);
    await this.member.managed.scale(size);
    await this.#confirm();
    return plan;
  }

  async setPaused(isPaused: boolean): Promise<void> {
    if (!this.member.managed.isEnabled) throw refuse("notManaged");
    await this.member.managed.setPaused(isPaused);
    await this.#confirm();
  }

  /** A cluster that has just formed serves clients before its leader has created the record. It is managed already. */
  async #awaitFirstRecord(): Promise<void> {
    const member = this.member;
    if (member.options.managed?.formed === undefined) return;
    for (let waitedMs = 0; waitedMs < member.requestTimeoutMs; waitedMs += recordPollMs) {
      if (member.managed.record !== undefined || member.view.leader === noMember || member.stopping) return;
      await member.pause(recordPollMs);
    }
  }

  /** Waits until this member has applied all that is committed. False if no quorum confirms that in time. */
  async #confirm(): Promise<boolean> {
    const member = this.member;
    if (member.view.leader === noMember) return false;
    try {
      return await Promise.race([
        member.linearizable().then(() => true),
        member.pause(confirmMs).then(() => false),
      ]);
    } catch (error) {
      if (error instanceof StoreError) return false;
      throw error;
    }
  }
}
