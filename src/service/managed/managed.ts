/** What operators do in managed mode: read its state, change members, scale, pause and resume. */
import { Problem } from "../../api/http/problem";
import { refuse, succeeds } from "../../base/errors";
import { hex16, noMember } from "../../base/ids";
import { shellQuoted } from "../../base/text/shell-words";
import { awaitedNames, type Facts, placesOf } from "../../member/managed/facts";
import { intendedNames } from "../../member/managed/named-change";
import { resized } from "../../member/managed/resize";
import type { MemberWith } from "../../member/member";
import type { StoredSnapshots } from "../snapshots/stored-snapshots";
import { deploymentOf, hasPods } from "../deployment/advice";
import { type ChangePlan, nameProblem, planChange, tasksOf } from "./change-plan";
import { awaitFirstRecord } from "./first-record";
import { newMembers } from "./machine-tasks";
import type { Model, NewMembers } from "./new-members";
import {
  clusterSizeMax,
  downWarning,
  type ManagedState,
  managedStateOf,
  type NamedChange,
  planScale,
  recordOf,
  type ScalePlan,
  waitText,
} from "./state";

/** How long a read waits for the leader's confirmation. */
const confirmMs = 1_500;

export interface ManagedReading extends ManagedState {
  readonly clusterId: string;
  /** True if no quorum has confirmed that this state is current. */
  readonly isStale: boolean;
  readonly warnings: readonly string[];
}

export interface Losses {
  /** Warnings about what only the removed members store. */
  readonly losses: readonly string[];
}

export class ManagedService {
  constructor(
    private readonly member: MemberWith<"cluster" | "membership" | "requests" | "state">,
    private readonly snapshots: Pick<StoredSnapshots, "removalWarnings">,
    private readonly model: Model,
  ) {}

  /** How to start the members that are missing at `size`. Only for root, because it shows this member's settings. */
  newMembers(size: number): NewMembers {
    if (recordOf(this.member) === undefined) return { instructions: [], commands: [] };
    const facts = this.#facts();
    const record = resized(size, facts);
    const { members } = facts;
    const count = Math.max(0, planScale(size, facts).adds - awaitedNames({ record, members }).length);
    const barred = [...intendedNames({ record, members }), ...(record.excluded ?? []), ...record.departed];
    return newMembers({ ...this.model, members, size, count, barred });
  }

  /** Answers without a quorum too, because the state then says what to do. */
  async read(): Promise<ManagedReading> {
    const { managed, clusterId } = this.member;
    await awaitFirstRecord(this.member);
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
  async plan(size: number): Promise<ScalePlan & Losses> {
    if (!Number.isInteger(size) || size < 1 || size > clusterSizeMax) throw refuse("badClusterSize");
    await this.#requireRecord();
    const found = planScale(size, this.#facts());
    const plan = { ...found, losses: await this.snapshots.removalWarnings(found.removes) };
    const [first] = plan.down;
    if (first === undefined) return plan;
    const choice =
      plan.removes.length > 0 && this.canChooseMembers
        ? ` To remove ${first} instead of ${plan.removes[0]}, use \`keelson managed remove ${shellQuoted(first)}\`. If scaling has started, first cancel it by scaling back to ${plan.previousSize}.`
        : "";
    return { ...plan, warnings: [downWarning(plan.down) + choice, ...plan.warnings] };
  }

  get canChooseMembers(): boolean {
    return !hasPods(deploymentOf(this.model.settings));
  }

  /** The name of the place that a member holds. A learner has it before it has published its name. */
  nameOf(id: string): string | undefined {
    if (recordOf(this.member) === undefined) return undefined;
    return placesOf(this.#facts()).find(({ member }) => member && hex16(member.ID) === id)?.name || undefined;
  }

  nameProblem(name: string): string | undefined {
    return nameProblem(name, this.#facts());
  }

  /** For a change that has been requested. Only for root, because it shows this member's settings. */
  tasksOf(change: NamedChange): Pick<ChangePlan, "start" | "finish"> {
    return tasksOf(change, this.#facts(), this.model);
  }

  /** What `change` would do now. Refusals: `noLeader`, `notManaged`. */
  async planChange(change: NamedChange): Promise<ChangePlan & Losses> {
    if (!(await this.#requireRecord())) throw refuse("noLeader");
    const problem = change.add === undefined ? undefined : this.nameProblem(change.add);
    if (problem !== undefined) throw new Problem("bad-parameter", problem);
    const losses = await this.snapshots.removalWarnings(change.remove === undefined ? [] : [change.remove]);
    const plan = await this.member.guard.decide((quorumProblem) =>
      planChange(change, { ...this.#facts(), quorumProblem }, this.model),
    );
    return { ...plan, losses };
  }

  /** Resolves when the request is committed. Members are removed or added afterwards. */
  async change(change: NamedChange, isDryRun = false): Promise<ChangePlan & Losses> {
    const plan = await this.planChange(change);
    if (plan.refusal !== undefined) throw new Problem("conflict", plan.refusal);
    if (isDryRun || change.add === change.remove) return plan;
    const objection = await this.member.managed.change(change);
    if (objection !== undefined) throw new Problem("conflict", waitText(objection));
    await this.#confirm();
    return plan;
  }

  /** Resolves when the size is committed. Members are removed or added afterwards. */
  async scale(size: number): Promise<ScalePlan & Losses> {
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

  #facts(): Pick<Facts, "record" | "members" | "isConnected" | "isOutsideKubernetes"> {
    const { member } = this;
    const record = recordOf(member);
    if (record === undefined) throw refuse("notManaged");
    return {
      record,
      members: member.state.cluster.members(),
      isOutsideKubernetes: member.options.managed?.isOutsideKubernetes,
      isConnected: (id) => member.newestLevelOf(id) !== undefined,
    };
  }

  /** Resolves with whether the record is known to be current. */
  async #requireRecord(): Promise<boolean> {
    await awaitFirstRecord(this.member);
    const isCurrent = await this.#confirm();
    if (recordOf(this.member) !== undefined) return isCurrent;
    throw refuse(isCurrent || !this.member.managed.isEnabled ? "notManaged" : "noLeader");
  }

  /** Waits until this member has applied all that is committed. False if no quorum confirms that in time. */
  async #confirm(): Promise<boolean> {
    const member = this.member;
    if (member.view.leader === noMember) return false;
    return Promise.race([succeeds(member.linearizable()), member.pause(confirmMs).then(() => false)]);
  }
}
