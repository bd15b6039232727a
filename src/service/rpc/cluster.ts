/**
 * The Cluster service: lists, adds, promotes, updates and removes members (rule E16). As in etcd, its
 * response headers have no revision.
 */
import { create } from "@bufbuild/protobuf";
import { refuse } from "../../base/errors";
import { checkedPeerUrls } from "../../base/net/peer-url";
import { waitIn } from "../../base/trace";
import type { Call } from "../../api/call";
import type { MemberWith } from "../../member/member";
import {
  type MemberAddRequest,
  type MemberAddResponse,
  MemberAddResponseSchema,
  type MemberListRequest,
  type MemberListResponse,
  MemberListResponseSchema,
  type MemberPromoteRequest,
  type MemberPromoteResponse,
  MemberPromoteResponseSchema,
  type MemberRemoveRequest,
  type MemberRemoveResponse,
  MemberRemoveResponseSchema,
  type MemberUpdateRequest,
  type MemberUpdateResponse,
  MemberUpdateResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { checkRemoval } from "../managed/removal-by-id";

export class ClusterService {
  constructor(private readonly member: MemberWith<"cluster" | "membership" | "requests" | "state">) {}

  #header() {
    return this.member.headers.message(0);
  }

  /** Returns the members, sorted by id. */
  async memberList(request: MemberListRequest, call?: Call): Promise<MemberListResponse> {
    if (request.linearizable) await waitIn("consensus", call, this.member.linearizable());
    return create(MemberListResponseSchema, {
      header: this.#header(),
      members: this.member.state.cluster.members(),
    });
  }

  /** Adds a member. Its name and client URLs are empty until it has started. */
  async memberAdd({ peerURLs, isLearner }: MemberAddRequest, call?: Call): Promise<MemberAddResponse> {
    const peerUrls = checkedPeerUrls(peerURLs);
    const { id, members } = await waitIn(
      "consensus",
      call,
      this.member.membership.add({ peerUrls, isLearner }),
    );
    return create(MemberAddResponseSchema, {
      header: this.#header(),
      member: { ID: id, peerURLs: peerUrls, isLearner },
      members: [...members],
    });
  }

  async memberPromote({ ID }: MemberPromoteRequest, call?: Call): Promise<MemberPromoteResponse> {
    const members = await waitIn("consensus", call, this.member.membership.promote(ID));
    return create(MemberPromoteResponseSchema, { header: this.#header(), members: [...members] });
  }

  async memberRemove({ ID }: MemberRemoveRequest, call?: Call): Promise<MemberRemoveResponse> {
    if (this.member.managed.isEnabled) await waitIn("consensus", call, checkRemoval(this.member, ID));
    const members = await waitIn("consensus", call, this.member.membership.remove(ID));
    return create(MemberRemoveResponseSchema, { header: this.#header(), members: [...members] });
  }

  /** Changes the peer URLs of a member. Refuses invalid URLs, unlike etcd, which stores them and fails later. */
  async memberUpdate({ ID, peerURLs }: MemberUpdateRequest, call?: Call): Promise<MemberUpdateResponse> {
    const members = await waitIn(
      "consensus",
      call,
      this.member.updateMember(ID, this.#urlsFor(ID, peerURLs)),
    );
    return create(MemberUpdateResponseSchema, { header: this.#header(), members: [...members] });
  }

  /**
   * Returns the checked URLs. If both the member id and the URLs are wrong, the
   * error is about the id, as in etcd.
   */
  #urlsFor(ID: bigint, peerURLs: readonly string[]): string[] {
    try {
      return checkedPeerUrls(peerURLs);
    } catch (error) {
      throw this.member.state.cluster.members().some((member) => member.ID === ID)
        ? error
        : refuse("memberNotFound");
    }
  }
}
