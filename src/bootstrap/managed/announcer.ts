/**
 * Tells the machines of unreachable and former members that the cluster exists, so that a wiped machine does not form
 * another one. All members do this, because the wiped machine may have been the leader.
 */
import { hexId } from "../../base/ids";
import type { Clock } from "../../base/ports";
import { formerAddresses } from "../../member/managed/facts";
import type { MemberWith } from "../../member/member";
import type { NodeOptions } from "./io";
import { announceMs, type Contacts } from "./survey";

/** Former members rarely return, so their interval is longer. It must stay below `listenMs` in `forming-rules.ts`. */
const announceToFormerMs = 1_000;

export class Announcer {
  #elapsedMs = 0;
  #cancel = () => {};

  constructor(
    private readonly member: MemberWith<"cluster" | "membership" | "state">,
    private readonly contacts: Contacts,
    private readonly options: NodeOptions,
    private readonly clock: Clock,
  ) {}

  start(): void {
    this.#cancel = this.clock.after(announceMs, () => {
      this.#elapsedMs += announceMs;
      this.#announce();
      if (!this.member.stopping) this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }

  #announce(): void {
    const { member, contacts, options } = this;
    const { record } = member.managed;
    const members = member.state.cluster.members();
    const absent = members.flatMap(({ ID, name: published, peerURLs }) => {
      const known = published || record?.joins.find(({ memberId }) => memberId === hexId(ID))?.name;
      return known && member.newestLevelOf(ID) === undefined ? { name: known, peerUrl: peerURLs[0]! } : [];
    });
    // With DNS discovery (`settleMs` > 0), a former member finds the current members without an announcement.
    const isFormerDue = this.#elapsedMs % announceToFormerMs === 0 && options.settleMs === 0;
    const former = record && isFormerDue ? formerAddresses({ record, members }) : [];
    const own = members.find(({ ID }) => ID === member.id)?.peerURLs ?? options.peerUrls;
    contacts.announceTo([...absent, ...former.map((one) => ({ ...one, isFormer: true }))], own[0]!);
  }
}
