/**
 * Reaches what lives in the memory of one member: jobs, previews, and the console's plans and notices. Behind a load
 * balancer the next request may arrive at any member, so the id of each such item begins with that of its member.
 */
import type { Static, TSchema } from "@sinclair/typebox";
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import { hardeningLevel } from "../base/feature-level";
import { hex16, type MemberId } from "../base/ids";
import type { Member } from "../member/member";
import { PeerCallError } from "../member/requests/peer-calls";
import { decodeJson, encodeJson } from "../member/requests/peer-json";

const prefixLength = 8;

/** How the ids of a member's items begin. */
export function ownerPrefixOf(id: MemberId): string {
  return hex16(id).slice(0, prefixLength);
}

export interface OtherMember {
  readonly id: MemberId;
  readonly name: string;
}

export interface RelayMethod<Request extends TSchema, Response extends TSchema> {
  readonly name: string;
  readonly request: Request;
  readonly response: Response;
}

export class Relay {
  readonly ownPrefix: string;
  readonly #member: Member;

  constructor(member: Member) {
    this.#member = member;
    this.ownPrefix = ownerPrefixOf(member.id);
  }

  /** The other members that have started. None while the cluster may contain older releases, which lack these calls. */
  others(): OtherMember[] {
    const { state, id } = this.#member;
    if (state.featureLevel < hardeningLevel) return [];
    const others = state.cluster.members().filter(({ ID, name }) => ID !== id && name !== "");
    return others.map(({ ID, name }) => ({ id: ID, name }));
  }

  /** The other member on which the item with this id lives, if any. */
  ownerOf(itemId: string | undefined): OtherMember | undefined {
    if (itemId === undefined || itemId.startsWith(this.ownPrefix)) return undefined;
    return this.others().find(({ id }) => itemId.startsWith(ownerPrefixOf(id)));
  }

  answer<Request extends TSchema, Response extends TSchema>(
    { name, request }: RelayMethod<Request, Response>,
    handle: (request: Static<Request>) => Promise<Static<Response>> | Static<Response>,
  ): void {
    this.#member.calls.answer(name, async (_from, body) =>
      encodeJson(await handle(decodeJson(request, body))),
    );
  }

  /** Rejects with a `StoreError` that names the member. It is definite if the request was not sent. */
  async ask<Request extends TSchema, Response extends TSchema>(
    to: OtherMember,
    { name, response }: RelayMethod<Request, Response>,
    request: Static<Request>,
    timeoutMs: number,
  ): Promise<Static<Response>> {
    const member = this.#member;
    const text = `This operation was started on member ${to.name}, which`;
    if (member.newestLevelOf(to.id) === undefined)
      throw new StoreError(GrpcCode.unavailable, `${text} is unreachable.`);
    try {
      return decodeJson(response, await member.calls.call(to.id, name, encodeJson(request), timeoutMs));
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof PeerCallError)) throw error;
      throw new StoreError(GrpcCode.unavailable, `${text} did not respond: ${messageOf(error)}`, false);
    }
  }
}
