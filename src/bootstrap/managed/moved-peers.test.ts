import { expect, test } from "bun:test";
import { noMember } from "../../base/ids";
import type { LogEnd, PeerAddress } from "../../member/ports";
import type { Hello } from "./messages";
import { followMovedPeers } from "./moved-peers";
import { running, surveyOf, urlOf } from "./test-support";

const acknowledged = { index: 20, term: 2 };

/** Member a of a cluster with the members a and b. Member b has moved before, and is registered at the host "b". */
class Observer {
  receipt: LogEnd | undefined;
  readonly registered: string[] = [];
  readonly followed = new Map<bigint, PeerAddress>();

  sees(hellos: Hello[], { hasLeader }: { hasLeader: boolean }): void {
    const members = ["a", "b"].map((name) => ({ ID: BigInt(`0x${name}`), peerURLs: [urlOf(name)] }));
    const member = {
      id: 0xan,
      clusterId: 0xcn,
      state: { cluster: { members: () => members } },
      view: { leader: hasLeader ? 0xan : noMember },
      managed: { isLeaderless: !hasLeader, record: { moves: [{ memberId: "b", acknowledged }] } },
      receipts: { of: () => this.receipt },
      movedPeers: {
        add: (address: PeerAddress) => this.followed.set(address.id, address),
        remove: (id: bigint) => this.followed.delete(id),
        list: () => [...this.followed.values()],
      },
      updateMember: async (_id: bigint, urls: string[]) => this.registered.push(...urls),
    };
    followMovedPeers(member as never, surveyOf(hellos), "", () => {});
  }
}

/** The answer of a process that runs member b on `host`. */
const at = (host: string, logEnd = acknowledged): Hello => ({
  ...running(host, { id: "c", logEnd }),
  memberId: "b",
});

test("a peer at a new address is followed without a leader, and registered with one", () => {
  const observer = new Observer();
  observer.sees([at("new")], { hasLeader: true });
  expect([observer.followed.size, observer.registered]).toEqual([0, []]);
  observer.sees([at("new")], { hasLeader: false });
  expect([observer.followed.get(0xbn)?.peerUrls, observer.registered]).toEqual([[urlOf("new")], []]);
  observer.sees([at("new")], { hasLeader: true });
  expect(observer.registered).toEqual([urlOf("new")]);
});

test("a process that lacks its receipt is not followed", () => {
  const observer = new Observer();
  observer.receipt = { index: 30, term: 2 };
  observer.sees([at("old", { index: 29, term: 2 })], { hasLeader: false });
  expect(observer.followed.size).toBe(0);
});

test("the data that a move has left behind is not followed", () => {
  const observer = new Observer();
  observer.sees([at("old", { index: 19, term: 2 })], { hasLeader: false });
  expect(observer.followed.size).toBe(0);
});

test("an address is not registered while the peer does not respond there", () => {
  const observer = new Observer();
  observer.sees([at("new")], { hasLeader: false });
  observer.sees([], { hasLeader: true });
  expect([observer.followed.size, observer.registered]).toEqual([1, []]);
});

test("an address is dropped when the peer responds at its registered URL again", () => {
  const observer = new Observer();
  observer.sees([at("new")], { hasLeader: false });
  observer.sees([at("b"), at("new")], { hasLeader: true });
  expect([observer.followed.size, observer.registered]).toEqual([0, []]);
});
