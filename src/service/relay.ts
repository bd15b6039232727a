/**
 * Reaches what lives in the memory of one member: jobs, previews, and the console's plans and notices. Behind a load
 * balancer the next request may arrive at any member, so the id of each such item begins with that of its member.
 */
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import { hex16, type MemberId } from "../base/ids";
import type { MemberWith } from "../member/member";
import { PeerCallError } from "../member/requests/peer-calls";
import type { PeerMethod } from "../member/requests/peer-method";

// The console declares calls too, and may not import `member/`.
export { json, peerMethod } from "../member/requests/peer-method";

const prefixLength = 8;

/** How the ids of a member's items begin. */
export function ownerPrefixOf(id: MemberId): string {
  return hex16(id).slice(0, prefixLength);
}

export interface OtherMember {
  readonly id: MemberId;
  readonly name: string;
}

export class Relay {
  readonly ownPrefix: string;

  constructor(private readonly member: MemberWith<"cluster" | "state">) {
    this.ownPrefix = ownerPrefixOf(member.id);
  }

  /** The other members that have started. */
  others(): OtherMember[] {
    const { state, id } = this.member;
    const others = state.cluster.members().filter(({ ID, name }) => ID !== id && name !== "");
    return others.map(({ ID, name }) => ({ id: ID, name }));
  }

  /** The other member on which the item with this id lives, if any. */
  ownerOf(itemId: string | undefined): OtherMember | undefined {
    if (itemId === undefined || itemId.startsWith(this.ownPrefix)) return undefined;
    return this.others().find(({ id }) => itemId.startsWith(ownerPrefixOf(id)));
  }

  answer<Request, Response>(
    method: PeerMethod<Request, Response>,
    handle: (request: Request) => NoInfer<Response | Promise<Response>>,
  ): void {
    this.member.calls.answer(method, handle);
  }

  /** Rejects with a `StoreError` that names the member. It is definite if the request was not sent. */
  async ask<Request, Response>(
    to: OtherMember,
    method: PeerMethod<Request, Response, number>,
    request: NoInfer<Request>,
    timeoutMs?: number,
  ): Promise<Response> {
    const member = this.member;
    const text = `This operation was started on member ${to.name}, which`;
    if (member.newestLevelOf(to.id) === undefined)
      throw new StoreError(GrpcCode.unavailable, `${text} is unreachable.`);
    try {
      return await member.calls.call(to.id, method, request, timeoutMs);
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof PeerCallError)) throw error;
      throw new StoreError(GrpcCode.unavailable, `${text} did not respond: ${messageOf(error)}`, false);
    }
  }
}
