import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { StateMachine } from "../../state/state-machine";
import { PeerDirectory } from "./peer-directory";
import type { PeerAddress } from "../ports";

const address = (id: number, name = `m${id}`): PeerAddress => ({
  id: BigInt(id),
  peerUrls: [`http://${name}:2380`],
});

/** A state with these members and removed members. */
class Known {
  members: PeerAddress[] = [];
  removed = new Set<bigint>();
  readonly state = {
    cluster: {
      members: () =>
        this.members.map(({ id, peerUrls }) => create(MemberSchema, { ID: id, peerURLs: [...peerUrls] })),
      isRemoved: (id: bigint) => this.removed.has(id),
    },
  } as unknown as StateMachine;
}

test("a joining member keeps the members of its plan until the log names it", () => {
  const known = new Known();
  const plan = {
    clusterId: 1n,
    memberId: 9n,
    name: "nine",
    members: [address(1), address(2)],
    promote: false,
  };
  const directory = new PeerDirectory(9n, known.state, plan);
  expect(directory.addresses()).toEqual([address(1), address(2)]);
  // An old configuration, with a member that no longer exists and a former address.
  known.members = [address(7), address(1, "old")];
  expect(directory.addresses()).toEqual([address(7), address(1, "old"), address(2)]);
  known.removed.add(2n);
  expect(directory.addresses()).toEqual([address(7), address(1, "old")]);
  known.removed.delete(2n);
  known.members = [address(1), address(9)];
  expect(directory.addresses()).toEqual([address(1)]);
});

test("an unknown member is connected until the log names it", () => {
  const known = new Known();
  known.members = [address(1), address(2)];
  const directory = new PeerDirectory(1n, known.state, undefined);
  expect(directory.introduce(address(2), 0n)).toBeFalse();
  expect(directory.introduce(address(1), 0n)).toBeFalse();
  expect(directory.introduce(address(5), 0n)).toBeTrue();
  expect(directory.introduce(address(5), 0n)).toBeFalse();
  expect(directory.addresses()).toEqual([address(2), address(5)]);
  known.members = [address(1), address(2), address(5, "moved")];
  expect(directory.addresses()).toEqual([address(2), address(5, "moved")]);
  known.members = [address(1), address(2)];
  known.removed.add(5n);
  expect(directory.addresses()).toEqual([address(2)]);
  expect(directory.introduce(address(5), 0n)).toBeFalse();
});

test("a single member connects to no unknown member before its election", () => {
  const known = new Known();
  known.members = [address(1)];
  expect(new PeerDirectory(1n, known.state, undefined).introduce(address(5), 0n)).toBeFalse();
});

test("the number of unknown members is bounded", () => {
  const known = new Known();
  known.members = [address(1), address(200)];
  const directory = new PeerDirectory(1n, known.state, undefined);
  const taken = Array.from({ length: 100 }, (_, i) => directory.introduce(address(i + 2), 0n));
  expect(taken.filter(Boolean)).toHaveLength(32);
});

test("while there is a leader, unknown members are dropped and no new ones are added", () => {
  const known = new Known();
  known.members = [address(1), address(2)];
  const directory = new PeerDirectory(1n, known.state, undefined);
  expect(directory.introduce(address(5), 2n)).toBeFalse();
  expect(directory.addresses()).toEqual([address(2)]);
  expect(directory.introduce(address(5), 0n)).toBeTrue();
  expect(directory.introduce(address(6), 0n)).toBeTrue();
  // One of the unknown members leads, so this member keeps its connections to them.
  expect(directory.leaderChanged(5n)).toBeFalse();
  expect(directory.addresses()).toEqual([address(2), address(5), address(6)]);
  expect(directory.leaderChanged(0n)).toBeFalse();
  expect(directory.leaderChanged(2n)).toBeTrue();
  expect(directory.leaderChanged(2n)).toBeFalse();
  expect(directory.addresses()).toEqual([address(2)]);
});

test("an unknown member may only send leader messages and vote requests", () => {
  const known = new Known();
  known.members = [address(1), address(2)];
  const directory = new PeerDirectory(1n, known.state, undefined);
  directory.introduce(address(5), 0n);
  const fromLeaders = ["pre-vote", "vote", "append", "heartbeat", "snapshot", "timeout-now"] as const;
  const fromPeerDirectory = [
    "propose",
    "read-index",
    "call",
    "append-answer",
    "heartbeat-answer",
    "vote-answer",
  ] as const;
  const heard = (from: bigint) =>
    [...fromLeaders, ...fromPeerDirectory].filter((kind) => directory.accepts({ from, kind }));
  expect(heard(2n)).toHaveLength(12);
  expect(heard(5n)).toEqual([...fromLeaders]);
  expect([directory.isUnknown(2n), directory.isUnknown(5n)]).toEqual([false, true]);
  known.members = [address(1), address(2), address(5)];
  directory.addresses();
  expect(heard(5n)).toHaveLength(12);
});

test("a forced member contacts nobody while it replays the log from before the force", () => {
  const known = new Known();
  known.members = [address(1), address(2)];
  const state = Object.assign(known.state, { appliedIndex: 4 });
  const directory = new PeerDirectory(1n, state, undefined, 5);
  expect(directory.addresses()).toEqual([]);
  Object.assign(state, { appliedIndex: 5 });
  expect(directory.addresses()).toEqual([address(2)]);
});
