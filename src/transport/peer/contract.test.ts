/**
 * What a member expects of every transport. The tests run with the real transport, with
 * the simple network for tests and with the links of the simulator. No connection fails
 * here; that is tested for each transport by itself.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { Links } from "../../../test/sim/links";
import { Network } from "../../../test/sim/network";
import type { PeerMessage } from "../../member/requests/peer-message";
import type { Peers } from "../../member/ports";
import { SeededRng } from "../../base/rng";
import { StubMember, type StubMemberOptions, TestMember } from "./test-support";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";

ignorePausesInEachTest();

/** A transport with its members. */
interface Ground {
  /**
   * Creates one process of a member, without starting it. With `before`, it gets the
   * address of that earlier process, which has ended.
   */
  open(id: bigint, options?: StubMemberOptions, before?: StubMember): Promise<StubMember>;
  /** Lets a short time pass. */
  pass(): Promise<void>;
}

class SimulatedMember extends StubMember {
  constructor(
    id: bigint,
    options: StubMemberOptions | undefined,
    readonly transport: Peers,
  ) {
    super(id, options);
    this.url = `http://m${id}:2380`;
  }
}

function virtualGround(clock: VirtualClock, connect: () => Peers): Ground {
  return {
    open: (id, options) => Promise.resolve(new SimulatedMember(id, options, connect())),
    // The virtual clock runs the callbacks of promises itself, so it must not be called from such a callback.
    pass: () =>
      new Promise((resolve) => {
        setImmediate(() => {
          clock.run(2);
          resolve();
        });
      }),
  };
}

const realGround = (): Ground => ({
  open: (id, options, before) =>
    TestMember.open(id, { ...options, ...(before === undefined ? {} : { listenUrl: before.url }) }),
  pass: () => Bun.sleep(2),
});

function networkGround(): Ground {
  const clock = new VirtualClock();
  const network = new Network(clock, new SeededRng(1));
  return virtualGround(clock, () => network.connect());
}

function simulatorGround(): Ground {
  const clock = new VirtualClock();
  const ignore = (): void => {};
  const fair = { delayMinMs: 0.2, delayMeanMs: 0.3, lossPermille: 0, repeatPermille: 0, overtakePermille: 0 };
  const links = new Links(
    clock,
    new SeededRng(1),
    { ...fair, capacity: 10_000, pieceBytes: 1024 ** 2 },
    { leaves: ignore, arrives: ignore, arrived: ignore },
  );
  return virtualGround(clock, () => links.peers({ enter: (work) => work(), alive: () => true }));
}

/** A proposal, which is recognised by its batch number. Number 0 is only used to test the connection. */
function proposal(from: StubMember, to: Pick<StubMember, "id">, batch: number): PeerMessage {
  const payloads = [Buffer.from(`${batch}`)];
  return { kind: "propose", from: from.id, to: to.id, term: 1, incarnation: 1n, batch, payloads };
}

const batches = ({ received }: StubMember): number[] =>
  received.flatMap((one) => (one.kind === "propose" && one.batch > 0 ? [one.batch] : []));

function registerPeersContract(name: string, makeGround: () => Ground): void {
  describe(name, () => {
    let ground: Ground;
    const members: StubMember[] = [];
    beforeEach(() => {
      ground = makeGround();
    });
    afterEach(async () => {
      const opened = members.splice(0);
      await Promise.all(opened.map(({ transport }) => transport.close()));
      for (const one of opened) if (one instanceof TestMember) expect(one.failures).toEqual([]);
    });

    const open = async (id: bigint, options?: StubMemberOptions, before?: StubMember) => {
      const member = await ground.open(id, options, before);
      members.push(member);
      return member;
    };
    const passes = async (count: number, each: () => void = () => {}) => {
      for (let left = count; left > 0; left--) {
        each();
        await ground.pass();
      }
    };
    const until = async (what: string, condition: () => boolean) => {
      for (let left = 2_000; !condition(); left--) {
        if (left === 0) throw new Error(`not in time: ${what}`);
        await ground.pass();
      }
    };
    /** Lets time pass until the promise is settled, and returns its outcome. */
    const settled = async <Value>(promise: Promise<Value>) => {
      let over = false;
      const [outcome] = await Promise.all([
        promise
          .then(
            (value) => ({ value }),
            (error: unknown) => ({ error }),
          )
          .finally(() => {
            over = true;
          }),
        until("it is settled", () => over),
      ]);
      return outcome;
    };
    /** Sends messages in both directions. Returns whether each member can send and has received something. */
    const talk = (one: StubMember, two: StubMember): boolean => {
      const talks = [
        [one, two],
        [two, one],
      ].map(([from, to]) => {
        from!.transport.send([from!.heartbeat(to!, 0)]);
        const leaves = from!.transport.send([proposal(from!, to!, 0)]);
        return leaves && to!.transport.activeSinceMs(from!.id) !== undefined;
      });
      return talks.every(Boolean);
    };
    const meet = (one: StubMember, two: StubMember) => until("they meet", () => talk(one, two));
    const pair = async (options: StubMemberOptions = {}) => {
      const [one, two] = [await open(1n, options), await open(2n, options)];
      one.start(two);
      two.start(one);
      await meet(one, two);
      return [one, two] as const;
    };

    test("messages arrive intact, once and in order", async () => {
      const [one, two] = await pair();
      two.received.length = 0;
      for (let index = 1; index <= 200; index++) {
        expect(
          one.transport.send([one.append(two, index, index * 10), proposal(one, two, index)]),
        ).toBeTrue();
      }
      await until("everything", () => batches(two).length === 200);
      await passes(5);
      const sent = Array.from({ length: 200 }, (_, at) => at + 1);
      expect(batches(two)).toEqual(sent);
      const appends = two.received.filter(({ kind }) => kind === "append");
      expect(appends).toEqual(sent.map((index) => one.append(two, index, index * 10)));
    });

    test("a message reported as unsent is never delivered, even as members connect and disconnect", async () => {
      const one = await open(1n);
      const two = await open(2n);
      const refused = new Set<number>();
      let batch = 0;
      const send = () => {
        if (!one.transport.send([proposal(one, two, ++batch)])) refused.add(batch);
      };
      send();
      one.start(two);
      await passes(20, send);
      expect(refused.size).toBeGreaterThan(5);
      two.start(one);
      await until("it is heard", () => (send(), batches(two).length > 5));
      const before = refused.size;
      await two.transport.close();
      await until("it is missed", () => (send(), refused.size > before + 5));
      const again = await open(2n, { incarnation: 2n }, two);
      again.start(one);
      await until("it is heard again", () => (send(), batches(again).length > 5));
      const arrived = [...batches(two), ...batches(again)];
      expect(arrived.filter((number) => refused.has(number))).toEqual([]);
      expect(new Set(arrived).size).toBe(arrived.length);
    });

    test("a message to a non-member is not sent, and the sender is notified", async () => {
      const [one, two] = await pair();
      const three = await open(3n);
      three.start(one);
      expect(one.transport.send([proposal(one, two, 1), proposal(one, three, 2)])).toBeFalse();
      await until("the other arrives", () => batches(two).length === 1);
      await passes(20);
      expect(three.received).toEqual([]);
      expect(await settled(one.transport.fetchPiece(3n, "a", 0, 1))).toHaveProperty("error");
    });

    test("messages from unknown members are dropped, and their id and address are reported", async () => {
      const readPiece = () => Promise.resolve(Buffer.from("a piece"));
      const [one, two] = [await open(1n), await open(2n, { handler: { readPiece } })];
      two.start();
      one.start(two);
      const says = () => void one.transport.send([one.heartbeat(two, 1)]);
      await until("it is told", () => (says(), two.unknownMembers.length > 0));
      expect(two.unknownMembers[0]).toEqual(one.address);
      expect(await settled(one.transport.fetchPiece(2n, "a", 0, 100))).toHaveProperty("error");
      expect(two.received).toEqual([]);
      expect(two.transport.activeSinceMs(1n)).toBeUndefined();

      two.knows(one);
      await until("it is heard", () => (says(), two.received.length > 0));
      two.knows();
      two.received.length = 0;
      await passes(20, says);
      expect(two.received).toEqual([]);
      expect(two.transport.activeSinceMs(1n)).toBeUndefined();
    });

    test("a removed member is notified, and its messages are dropped", async () => {
      const [one, two] = await pair();
      two.removedIds.add(1n);
      two.knows();
      two.received.length = 0;
      await until("it is told", () => (talk(one, two), one.removedBy.length > 0));
      expect(one.removedBy[0]).toBe(2n);
      expect(two.received).toEqual([]);
    });

    test("a member that lost its data is notified, and no messages are exchanged with it", async () => {
      const [one, two] = [await open(1n), await open(2n)];
      one.isFresh = true;
      two.livedIds.add(1n);
      one.start(two);
      two.start(one);
      await until("it is told", () => (talk(one, two), one.lostDataBy.length > 0));
      await passes(20, () => void talk(one, two));
      expect([one.lostDataBy[0], two.lostDataBy.length]).toEqual([2n, 0]);
      expect([...one.received, ...two.received]).toEqual([]);
    });

    test("an outdated copy is notified, and its messages are dropped", async () => {
      const [one, two] = [await open(1n), await open(2n)];
      two.requiredIndex = one.logEnd.index + 1;
      one.start(two);
      two.start(one);
      await until("it is told", () => (talk(one, two), one.outdatedReports > 0));
      await passes(20, () => void talk(one, two));
      expect([two.outdatedReports, two.received]).toEqual([0, []]);
    });

    test("members of different clusters or incompatible releases exchange no messages", async () => {
      const one = await open(1n);
      const two = await open(2n, { clusterId: 5n });
      const three = await open(3n);
      three.levels = { oldest: 10, newest: 11 };
      one.start(two, three);
      two.start(one);
      three.start(one);
      await passes(50, () => [two, three].forEach((other) => talk(one, other)));
      expect([one, two, three].flatMap(({ received }) => received)).toEqual([]);
      expect([2n, 3n].map((id) => one.transport.newestLevel(id))).toEqual([undefined, undefined]);
    });

    test("a member's reachability and supported features are reported", async () => {
      const [one, two] = [await open(1n), await open(2n)];
      two.levels = { oldest: 1, newest: 10 };
      one.start(two);
      two.start(one);
      await meet(one, two);
      expect(one.transport.newestLevel(2n)).toBe(10);
      expect(one.transport.isAbsent?.(2n)).not.toBeTrue();
      await two.transport.close();
      const isMissed = () => one.transport.activeSinceMs(2n) === undefined;
      await until("it is missed", isMissed);
      expect(one.transport.newestLevel(2n)).toBeUndefined();
      await until("it is absent", () => one.transport.isAbsent?.(2n) !== false);
    });

    test("a closing member's pending messages are delivered, and then it neither sends nor receives", async () => {
      const [one, two] = await pair();
      one.received.length = 0;
      expect(one.transport.send([proposal(one, two, 1)])).toBeTrue();
      const closed = one.transport.close();
      two.transport.send([two.heartbeat(one, 1)]);
      expect(one.transport.send([proposal(one, two, 2)])).toBeFalse();
      await settled(closed);
      await passes(20);
      expect(batches(two)).toEqual([1]);
      expect(one.rounds.filter((round) => round > 0)).toEqual([]);
    });

    test("a member's newer process supersedes the older one, which neither sends nor receives", async () => {
      const [earlier, two] = await pair();
      const later = await open(1n, { incarnation: 9n });
      later.start(two);
      let batch = 0;
      const isHeard = () => batches(two).filter((one) => one > 10_000).length > 20;
      await until("the later is heard", () => {
        earlier.transport.send([proposal(earlier, two, ++batch)]);
        later.transport.send([proposal(later, two, 10_000 + batch)]);
        return isHeard();
      });
      const heard = batches(two);
      const firstOfLater = heard.findIndex((one) => one > 10_000);
      expect(heard.slice(firstOfLater).filter((one) => one < 10_000)).toEqual([]);
      earlier.received.length = 0;
      const says = () => void two.transport.send([two.heartbeat(later, 5), proposal(two, later, 5)]);
      await until("the later hears", () => (says(), later.rounds.length > 0 && batches(later).length > 0));
      expect(earlier.received).toEqual([]);
    });

    test("file chunks are served from any offset, but not past the end or from files that are not offered", async () => {
      const file = Buffer.from("0123456789");
      const asked: bigint[] = [];
      const readPiece = async (from: bigint, name: string, offset: number, bytesMax: number) => {
        asked.push(from);
        if (name !== "a file") throw new Error("there is no such file");
        return file.subarray(offset, offset + bytesMax);
      };
      const [one, two] = await pair({ handler: { readPiece } });
      const fetched = async (name: string, offset: number, bytesMax: number) => {
        const outcome = await settled(one.transport.fetchPiece(2n, name, offset, bytesMax));
        return "value" in outcome ? Buffer.from(outcome.value).toString() : "refused";
      };
      expect(await fetched("a file", 0, 4)).toBe("0123");
      expect(await fetched("a file", 7, 100)).toBe("789");
      expect(await fetched("a file", 10, 100)).toBe("");
      expect(await fetched("another", 0, 4)).toBe("refused");
      expect(new Set(asked)).toEqual(new Set([1n]));
      await two.transport.close();
      expect(await fetched("a file", 0, 4)).toBe("refused");
    });
  });
}

registerPeersContract("the real transport", realGround);
registerPeersContract("the network of tests", networkGround);
registerPeersContract("the links of the simulator", simulatorGround);
