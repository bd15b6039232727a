import { describe, expect, test } from "bun:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { GrpcCode, refuse, StoreError } from "../base/errors";
import type { RequestOf, ResponseOf } from "../client/grpc-client";
import {
  type Member,
  type MemberAddRequest,
  MemberAddResponseSchema,
  MemberListResponseSchema,
  type MemberRemoveRequest,
  MemberSchema,
} from "../proto/gen/etcd/rpc_pb";
import { joinCluster, type JoinIo, type JoinMethod, type JoinWish } from "./join";
import type { PeerAnswer } from "./peer-pages";

const wish: JoinWish = {
  clusterUrls: ["http://a:2379", "http://b:2379"],
  name: "new",
  peerUrls: ["http://new:2380"],
  promote: true,
};
const header = { clusterId: 7n, memberId: 1n };

/** A fake cluster with one running member, seen through its client API. `before` can make a call fail. */
class FakeCluster implements JoinIo {
  readonly members: Member[] = [
    create(MemberSchema, { ID: 1n, name: "a", peerURLs: ["http://a:2380"], clientURLs: ["http://a:2379"] }),
  ];
  readonly calls: string[] = [];
  readonly waits: string[] = [];
  pauses = 0;
  #nextId = 100n;
  before: (method: string, count: number) => StoreError | undefined = () => undefined;
  /** Called after a call has taken effect. If it returns an error, the caller does not get the response. */
  after: (method: string, count: number) => StoreError | undefined = () => undefined;

  /** Id of the etcd cluster that answers at the peer URLs, if there is one. */
  etcd: bigint | undefined;

  /** How often nobody answers at the peer URLs before somebody does. */
  silent = 0;

  async askPeers(urls: readonly string[]): Promise<PeerAnswer[]> {
    const { etcd } = this;
    if (this.silent-- > 0) return [];
    return urls.map((peerUrl) => ({
      peerUrl,
      clusterId: etcd ?? 7n,
      members: [],
      isEtcd: etcd !== undefined,
    }));
  }

  add(member: MessageInitShape<typeof MemberSchema>): void {
    this.members.push(create(MemberSchema, member));
  }

  async call<Method extends JoinMethod>(
    url: string,
    method: Method,
    request: RequestOf<Method>,
  ): Promise<ResponseOf<Method>> {
    this.calls.push(`${method} ${url}`);
    const count = this.calls.filter((call) => call.startsWith(method)).length;
    const refused = this.before(method, count);
    if (refused !== undefined) throw refused;
    const answer = this.#perform(method, request);
    const lost = this.after(method, count);
    if (lost !== undefined) throw lost;
    return answer as ResponseOf<Method>;
  }

  #perform(method: string, request: unknown): unknown {
    switch (method) {
      case "memberAdd": {
        const { peerURLs, isLearner } = request as MemberAddRequest;
        this.add({ ID: this.#nextId++, peerURLs, isLearner });
        return create(MemberAddResponseSchema, {
          header,
          member: this.members.at(-1)!,
          members: [...this.members],
        });
      }
      case "memberRemove": {
        const { ID } = request as MemberRemoveRequest;
        this.members.splice(
          this.members.findIndex((member) => member.ID === ID),
          1,
        );
        return {};
      }
      default:
        return create(MemberListResponseSchema, { header, members: [...this.members] });
    }
  }

  async pause(): Promise<void> {
    this.pauses++;
    if (this.pauses > 50) throw new Error("waits for ever");
  }
  waiting(reason: string): void {
    this.waits.push(reason);
  }
  report(): void {}
}

const gone = (): StoreError => new StoreError(GrpcCode.unavailable, "connect ECONNREFUSED", false);
const added = (cluster: FakeCluster): number =>
  cluster.members.filter(({ peerURLs }) => peerURLs.includes("http://new:2380")).length;

describe("a member that joins automatically", () => {
  test("is added as a learner and knows the others", async () => {
    const cluster = new FakeCluster();
    expect(await joinCluster(wish, cluster)).toEqual({
      clusterId: 7n,
      memberId: 100n,
      name: "new",
      promote: true,
      members: [{ id: 1n, peerUrls: ["http://a:2380"] }],
    });
    expect(cluster.members[1]!.isLearner).toBe(true);
  });

  test("tries another member when one is unreachable", async () => {
    const cluster = new FakeCluster();
    cluster.before = (method, count) => (method === "memberList" && count === 1 ? gone() : undefined);
    expect((await joinCluster(wish, cluster)).memberId).toBe(100n);
    expect(cluster.calls.slice(0, 2)).toEqual(["memberList http://a:2379", "memberList http://b:2379"]);
    expect(cluster.waits).toEqual(["waiting to join the cluster: connect ECONNREFUSED"]);
  });

  test("is added only once if the request or the response is lost", async () => {
    for (const lost of [true, false]) {
      const cluster = new FakeCluster();
      const lose = (method: string, count: number) =>
        method === "memberAdd" && count === 1 ? refuse("timeout") : undefined;
      if (lost) cluster.after = lose;
      else cluster.before = lose;
      expect((await joinCluster(wish, cluster)).memberId).toBe(100n);
      expect(added(cluster)).toBe(1);
    }
  });

  test("waits while another learner exists, or the cluster is unhealthy or has no leader", async () => {
    for (const name of ["tooManyLearners", "unhealthy", "noLeader", "memberNotEnoughStarted"] as const) {
      const cluster = new FakeCluster();
      cluster.before = (method, count) => (method === "memberAdd" && count < 4 ? refuse(name) : undefined);
      expect((await joinCluster(wish, cluster)).memberId).toBe(100n);
      expect(cluster.waits.length).toBe(3);
    }
  });

  test("replaces a member that was added but never started, under a new id", async () => {
    const cluster = new FakeCluster();
    cluster.add({ ID: 50n, peerURLs: ["http://new:2380"], isLearner: true });
    expect((await joinCluster(wish, cluster)).memberId).toBe(100n);
    expect(cluster.members.map(({ ID }) => ID)).toEqual([1n, 100n]);
  });

  test("takes over the entry of a voter that never started, which the quorum may need", async () => {
    const cluster = new FakeCluster();
    cluster.add({ ID: 50n, peerURLs: ["http://new:2380"] });
    expect((await joinCluster(wish, cluster)).memberId).toBe(50n);
    expect(added(cluster)).toBe(1);
  });

  test("cannot replace a member that has started", async () => {
    const cluster = new FakeCluster();
    cluster.add({ ID: 50n, name: "old", peerURLs: ["http://new:2380"], clientURLs: ["http://new:2379"] });
    const refused = await joinCluster(wish, cluster).catch(String);
    expect(refused).toContain("it has been started before");
    expect(refused).toContain("keelson ctl member remove 32");
    expect(cluster.calls).toEqual(["memberList http://a:2379"]);
  });

  test("is refused when the cluster expects it at other URLs", async () => {
    const cluster = new FakeCluster();
    cluster.add({ ID: 50n, peerURLs: ["http://new:2380", "http://new2:2380"], isLearner: true });
    expect(await joinCluster(wish, cluster).catch(String)).toContain(
      "expects member 32 at http://new:2380, ",
    );
  });

  test("does not modify an etcd cluster, whose members could never reach it", async () => {
    const cluster = new FakeCluster();
    cluster.etcd = 7n;
    expect(await joinCluster(wish, cluster).catch(String)).toContain(
      "etcd and Keelson members cannot be mixed",
    );
    expect(cluster.calls).toEqual(["memberList http://a:2379"]);
    // The etcd member is recorded at http://localhost:2380. On this machine, that
    // URL reaches a different member.
    const beside = new FakeCluster();
    beside.etcd = 8n;
    expect((await joinCluster(wish, beside)).memberId).toBe(100n);
  });

  test("changes nothing until a TLS member accepts it", async () => {
    const cluster = new FakeCluster();
    cluster.members[0]!.peerURLs = ["https://a:2380"];
    cluster.silent = 2;
    expect((await joinCluster(wish, cluster)).memberId).toBe(100n);
    expect(cluster.waits).toEqual(Array(2).fill(expect.stringContaining("check --peer-cert-file")));
    expect(cluster.calls.filter((call) => call.startsWith("memberAdd"))).toHaveLength(1);
  });

  test("explains that the unknown user is the member's certificate", async () => {
    const cluster = new FakeCluster();
    cluster.before = () => refuse("userNotFound");
    expect(await joinCluster(wish, cluster).catch(String)).toContain(
      "the name in this member's certificate does not match any user, so specify a user with the root role in --join-user",
    );
  });

  test("gives up on a permanent error", async () => {
    const cluster = new FakeCluster();
    cluster.before = () => refuse("permissionDenied");
    expect(await joinCluster(wish, cluster).catch(String)).toContain(
      "cannot join the cluster at http://a:2379: etcdserver: permission denied; specify a user with the root role in --join-user",
    );
    expect(cluster.pauses).toBe(0);
  });
});
