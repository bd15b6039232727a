/** Checks the promises of managed mode against the committed log and the disks. */
import { fromBinary } from "@bufbuild/protobuf";
import { type ClusterId, hexId, type MemberId } from "../../../src/base/ids";
import type { ConfigurationChange } from "../../../src/consensus/types";
import { MemberSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import { managedKind, type ManagedRecord } from "../../../src/state/managed-record";
import { readLogIdentity } from "../../../src/storage/wal/identity";
import { claim } from "../violation";
import { logDirectory, type Machine } from "./machine";

interface KnownMember {
  readonly url: string;
  readonly addedAtMs: number;
  isLearner: boolean;
}

/** A second learner is allowed only when the first has had this long. The product waits a minute, by its own clock. */
const abandonedMs = 55_000;

export class ManagedJudge {
  /** The membership and the record after the last applied entry. */
  readonly members = new Map<MemberId, KnownMember>();
  record: ManagedRecord | undefined;
  /** The machines whose volume was harmed, with the id that it held then. */
  readonly faulty = new Map<Machine, MemberId | undefined>();
  /** The index of the last membership change that gave a sole voter a second one. */
  soleVoterUntilIndex = 0;
  readonly #volumes = new Map<MemberId, { readonly machine: Machine; readonly generation: number }>();
  readonly #everVoters = new Set<MemberId>();
  readonly #restorePoints = new Map<ClusterId, string>();
  #clusterId: ClusterId | undefined;
  /** When the record named the member that is removed next. The last check of the quorum comes after that. */
  #removingSinceMs = 0;

  constructor(private readonly count: (what: string) => void) {}

  /** Returns true if `clusterId` replaces a cluster that never had a leader, and of which nothing is left. */
  clusterStarts(clusterId: ClusterId, hadLeader: boolean, machines: readonly Machine[]): boolean {
    const before = this.#clusterId;
    this.#clusterId = clusterId;
    if (before === undefined || before === clusterId) return false;
    const isLeft = machines.some(
      ({ host }) => !host.disk.isCut && readLogIdentity(logDirectory, host.disk)?.clusterId === before,
    );
    claim(!hadLeader && !isLeft, () => `a second cluster: ${hexId(clusterId)} beside ${hexId(before)}`);
    this.members.clear();
    this.count("formed again after the loss of the first founder");
    return true;
  }

  memberRestores(machine: Machine, clusterId: ClusterId, point: string): void {
    const agreed = this.#restorePoints.get(clusterId) ?? point;
    this.#restorePoints.set(clusterId, agreed);
    claim(
      point === agreed,
      () => `${machine.name} restores the point ${point}, and another founder ${agreed}`,
    );
  }

  memberStarts(machine: Machine, id: MemberId): void {
    const known = this.#volumes.get(id) ?? { machine, generation: machine.generation };
    this.#volumes.set(id, known);
    claim(
      known.machine === machine && known.generation === machine.generation,
      () => `${machine.name} starts as ${hexId(id)}, an id that was used with another volume`,
    );
  }

  configurationChanged({ type, memberId, context }: ConfigurationChange, index: number, nowMs: number): void {
    if (this.voters < 2) this.soleVoterUntilIndex = index;
    claim(
      this.record?.isPaused !== true,
      () => `${type} of ${hexId(memberId)} while automatic steps are paused`,
    );
    const known = this.members.get(memberId);
    if (type === "remove") {
      const volume = this.#volumes.get(memberId);
      const isIntact =
        volume !== undefined &&
        volume.machine.generation === volume.generation &&
        !this.faulty.has(volume.machine);
      claim(
        !isIntact || this.record?.isShrinking === true,
        () => `${known?.url} is removed although its volume is intact and the size has not shrunk`,
      );
      this.members.delete(memberId);
      if (known?.isLearner === false && this.record?.removing?.memberId === hexId(memberId))
        this.#checkRest(known.url);
      return;
    }
    if (type === "add-voter") this.#everVoters.add(memberId);
    if (known !== undefined) return void (known.isLearner = false);
    const url = fromBinary(MemberSchema, context).peerURLs[0]!;
    const other = [...this.members.values()].find(
      ({ isLearner, addedAtMs }) => isLearner && nowMs - addedAtMs < abandonedMs,
    );
    claim(other === undefined, () => `${url} joins while ${other?.url} does: not one at a time`);
    this.members.set(memberId, { url, addedAtMs: nowMs, isLearner: type === "add-learner" });
    const { record } = this;
    claim(
      record === undefined || record.isShrinking || this.members.size <= record.size,
      () => `${url} joins a cluster that already has its size of ${record?.size}`,
    );
    claim(
      !record?.departed.some((name) => url.includes(`/${name}:`)),
      () => `${url} rejoins after scaling removed it`,
    );
    claim(
      !record?.excluded?.some((name) => url.includes(`/${name}:`)),
      () => `${url} rejoins after it was removed by name`,
    );
  }

  #checkRest(removed: string): void {
    const stalled = [...this.members].flatMap(([id, { isLearner }]) => {
      const machine = this.#volumes.get(id)?.machine;
      return !isLearner && machine?.isStalled && machine.stall.fromMs < this.#removingSinceMs
        ? machine.name
        : [];
    });
    claim(
      2 * stalled.length < this.voters,
      () => `the removal of ${removed} destroys the quorum, because ${stalled.join(", ")} cannot sync`,
    );
  }

  recordChanged(text: string, nowMs: number): void {
    const last = this.record?.steps.at(-1)?.sequence ?? 0;
    const removing = this.record?.removing?.memberId;
    this.record = managedKind.codec.decode(text);
    if (this.record.removing?.memberId !== removing) this.#removingSinceMs = nowMs;
    for (const { kind, reason } of this.record.steps.filter(({ sequence }) => sequence > last)) {
      this.count(`step: ${kind}`);
      if (kind === "repair-started") this.count(`repair: ${reason.split(":")[0]}`);
    }
  }

  /** A log may be set aside only when the cluster no longer counts on it. */
  logSetAside(machine: Machine): void {
    const id = readLogIdentity(logDirectory, machine.host.disk)?.memberId;
    claim(id === undefined || !this.members.has(id), () => `${machine.name} sets aside the log of a member`);
  }

  setAsideDeleted(machine: Machine): void {
    const id = machine.host.member?.id;
    claim(
      id !== undefined && this.#everVoters.has(id),
      () => `${machine.name} deletes its old data before it is a voter`,
    );
  }

  idAt({ url }: Machine): MemberId | undefined {
    return [...this.members].find(([, member]) => member.url === url)?.[0];
  }

  /** Whether the machine runs a voter of the cluster. */
  isVoter({ member }: Machine): boolean {
    return member !== undefined && this.members.get(member.id)?.isLearner === false;
  }

  get voters(): number {
    return [...this.members.values()].filter(({ isLearner }) => !isLearner).length;
  }
}
