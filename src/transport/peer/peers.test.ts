import { afterEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, createServer, type Server, type Socket } from "node:net";
import { createMetrics } from "../../metrics/metrics";
import type { Clock } from "../../base/ports";
import type { PeerMessage } from "../../member/requests/peer-message";
import { helloHeaders, offerPath } from "./handshake";
import { queueBytesMax, retryFirstMs, settledMs, sparesMax } from "./limits";
import { systemClock } from "../../base/system";
import { clusterId, TestMember, type TestMemberOptions, unusedUrl } from "./test-support";
import { until } from "../../../test/tools/until";
import { withinSteadyDeadline } from "../test-support";
import { ignorePausesInEachTest, steadySleep } from "../../../test/tools/pauses";

ignorePausesInEachTest();

const members: TestMember[] = [];
const servers: Server[] = [];
const sockets: Socket[] = [];

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  const opened = members.splice(0);
  await Promise.all(opened.map((member) => member.transport.close()));
  for (const server of servers.splice(0)) server.close();
  for (const { failures } of opened) expect(failures).toEqual([]);
});

async function open(id: bigint, options: TestMemberOptions = {}): Promise<TestMember> {
  const member = await TestMember.open(id, options);
  members.push(member);
  return member;
}

async function pair(options: TestMemberOptions = {}): Promise<[TestMember, TestMember]> {
  const [one, two] = [await open(1n, options), await open(2n, options)];
  one.start(two);
  two.start(one);
  await connected(one, two);
  return [one, two];
}

const connected = (one: TestMember, two: TestMember) =>
  until("both are connected", () => one.connected(two) && two.connected(one));

/** A relay in front of a member. It can be slow, stop reading, close its connections or forget them. */
class Relay {
  paused = false;
  /** Limit for the data that is sent to the member. */
  bytesPerSecond = Infinity;
  accepted = 0;
  url = "";
  readonly #pairs = new Set<[Socket, Socket]>();

  static async before(target: TestMember): Promise<Relay> {
    const relay = new Relay();
    const port = Number(new URL(target.url).port);
    const server = createServer((near) => {
      relay.accepted++;
      const far = connect(port, "127.0.0.1");
      const both: [Socket, Socket] = [near, far];
      relay.#pairs.add(both);
      for (const [from, to] of [both, [far, near] as const]) {
        from.on("data", (chunk: Buffer) => {
          if (from !== near || relay.bytesPerSecond === Infinity) to.write(chunk);
          else void relay.#trickle(chunk, from, to);
        });
        from.on("error", () => {});
        from.on("close", () => {
          relay.#pairs.delete(both);
          to.destroy();
        });
        if (relay.paused) from.pause();
      }
      sockets.push(near, far);
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    servers.push(server);
    relay.url = `http://127.0.0.1:${(server.address() as { port: number }).port}`;
    return relay;
  }

  /** Forwards a chunk in small slices. Pausing once per 512 KiB chunk would look like a dead connection. */
  async #trickle(chunk: Buffer, from: Socket, to: Socket): Promise<void> {
    const sliceBytes = 32 * 1024;
    from.pause();
    for (let at = 0; at < chunk.length; at += sliceBytes) {
      const slice = chunk.subarray(at, at + sliceBytes);
      to.write(slice);
      await Bun.sleep((slice.length / this.bytesPerSecond) * 1000);
    }
    from.resume();
  }

  /** Behaves like a stopped process or a broken cable: nothing is read, and nothing is closed. */
  pause(): void {
    this.paused = true;
    for (const both of this.#pairs) for (const socket of both) socket.pause();
  }

  resume(): void {
    this.paused = false;
    for (const both of this.#pairs) for (const socket of both) socket.resume();
  }

  cut(): void {
    for (const both of this.#pairs) for (const socket of both) socket.destroy();
  }

  /**
   * Behaves like a firewall that has forgotten its connections. The
   * member's side is closed, and the other side is not told.
   */
  forget(): void {
    for (const [near, far] of this.#pairs) {
      for (const socket of [near, far]) socket.removeAllListeners().on("error", () => {});
      near.resume();
      far.destroy();
    }
    this.#pairs.clear();
  }
}

/** A server that accepts connections and never sends anything. */
async function muteServer(): Promise<{ readonly url: string; readonly accepted: () => number }> {
  let accepted = 0;
  const server = createServer((socket) => {
    accepted++;
    sockets.push(socket.on("error", () => {}).resume());
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  servers.push(server);
  const { port } = server.address() as { port: number };
  return { url: `http://127.0.0.1:${port}`, accepted: () => accepted };
}

describe("two members", () => {
  test("receive each other's messages in order within each lane", async () => {
    const [one, two] = await pair();
    for (let round = 1; round <= 500; round++) {
      one.transport.send([one.heartbeat(two, round), one.append(two, round, 100)]);
      two.transport.send([two.heartbeat(one, round)]);
    }
    await until("everything", () => two.received.length === 1000 && one.received.length === 500);
    const inOrder = Array.from({ length: 500 }, (_, position) => position + 1);
    expect(two.rounds).toEqual(inOrder);
    expect(one.rounds).toEqual(inOrder);
    expect(
      two.received.flatMap((message) => (message.kind === "append" ? [message.entries[0]!.index] : [])),
    ).toEqual(inOrder);
    expect(two.received.find(({ kind }) => kind === "append")).toEqual(one.append(two, 1, 100));
    expect(one.transport.activeSinceMs(2n)).toBeLessThanOrEqual(performance.now());
    for (const member of [one, two]) {
      expect(member.logged("established TCP streaming connection with remote peer")).toBe(1);
      expect(member.log.lines.filter(({ message }) => message.includes("mismatch"))).toEqual([]);
    }
    expect(one.transport.activeSinceMs(3n)).toBeUndefined();
  });

  test("send messages of many megabytes intact", async () => {
    const [one, two] = await pair();
    for (let index = 1; index <= 20; index++) one.transport.send([one.append(two, index, 1_500_000)]);
    await until("everything", () => two.received.length === 20);
    expect(two.received.at(-1)).toEqual(one.append(two, 20, 1_500_000));
  });

  test("exchange a message larger than the queue, regardless of their own request limit", async () => {
    const [one, two] = await pair();
    const bytes = queueBytesMax.bulk + 1024 ** 2;
    expect(one.transport.send([one.append(two, 1, bytes), one.append(two, 2, 100)])).toBeFalse();
    await until("the first", () => two.received.length === 1);
    const [append] = two.received;
    expect(append?.kind === "append" && append.entries[0]!.data.length).toBe(bytes);
    await until("the queue has space again", () => one.transport.send([one.append(two, 3, 100)]));
    await until("the next", () => two.received.length === 2);
  });

  test("allow enough time for a large message on a slow link", async () => {
    const [one, two] = [
      await open(1n, { electionTimeoutMs: 500 }),
      await open(2n, { electionTimeoutMs: 500 }),
    ];
    const relay = await Relay.before(two);
    one.start({ id: 2n, peerUrls: [relay.url] });
    two.start(one);
    await connected(one, two);
    // The long message waits in the system's buffers, and pings wait behind it.
    relay.bytesPerSecond = 1.5 * 1024 ** 2;
    one.transport.send([one.append(two, 1, 3 * 1024 ** 2)]);
    await until("it is there", () => two.received.length === 1);
    expect(one.logged("a member is unreachable")).toBe(0);
  });

  test("deliver a heartbeat ahead of a backlog of earlier messages", async () => {
    const [one, two] = await pair();
    for (let index = 1; index <= 60; index++) one.transport.send([one.append(two, index, 1024 ** 2)]);
    one.transport.send([one.heartbeat(two, 1)]);
    await until("the heartbeat", () => two.rounds.length === 1);
    expect(two.received.findIndex(({ kind }) => kind === "heartbeat")).toBeLessThan(29);
    await until("the appends", () => two.received.length === 61);
  });

  test("queue messages while they connect", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    two.start(one);
    one.start(two);
    one.transport.send([one.heartbeat(two, 7)]);
    await until("the heartbeat", () => two.rounds.length === 1);
  });

  test("reconnect immediately when one of them restarts", async () => {
    let dropsLongTimers = false;
    const after: Clock["after"] = (delayMs, callback) =>
      systemClock.after(delayMs, () => {
        if (!dropsLongTimers || delayMs <= retryFirstMs) callback();
      });
    const clock = { ...systemClock, after };
    const [one, two] = await pair({ clock });
    const port = new URL(two.url).port;
    await two.transport.close();
    members.splice(members.indexOf(two), 1);
    await until("it is missed", () => one.transport.activeSinceMs(2n) === undefined);
    one.transport.send([one.heartbeat(two, 1)]);
    await Bun.sleep(1200);
    // Disable the reconnect backoff timer. The lane must reconnect because the restarted peer connects to us.
    dropsLongTimers = true;
    const again = await open(2n, { listenUrl: `http://127.0.0.1:${port}`, incarnation: 2n, clock });
    again.start(one);
    await connected(one, again).finally(() => (dropsLongTimers = false));
    one.transport.send([one.heartbeat(again, 2)]);
    await until("a heartbeat", () => again.rounds.length === 1);
    expect(again.rounds).toEqual([2]);
    expect(one.logged("a member is unreachable")).toBeLessThanOrEqual(3);
  });

  test("detect a dead connection within about an election timeout, and recover", async () => {
    const [one, two] = [
      await open(1n, { electionTimeoutMs: 500 }),
      await open(2n, { electionTimeoutMs: 500 }),
    ];
    const relay = await Relay.before(two);
    one.start({ id: 2n, peerUrls: [relay.url] });
    two.start(one);
    await connected(one, two);
    relay.pause();
    await until(
      "both ends notice",
      () => two.transport.activeSinceMs(1n) === undefined && one.transport.roundTripMs(2n) === undefined,
    );
    // Check the logged duration instead of wall time, because it excludes scheduling delays.
    const silentMs = /no data received for (\d+) ms/.exec(JSON.stringify(one.log.lines))?.[1];
    expect(Number(silentMs)).toBeWithin(500, 1_000);
    one.transport.send([one.heartbeat(two, 1)]);
    relay.resume();
    await until("they are connected again", () => one.connected(two) && two.connected(one));
  });

  test("drop messages that overflow the queue, and log it once", async () => {
    const metrics = createMetrics();
    const [one, two] = [await open(1n, { metrics: metrics.network }), await open(2n)];
    const relay = await Relay.before(two);
    one.start({ id: 2n, peerUrls: [relay.url] });
    two.start(one);
    await connected(one, two);
    relay.pause();
    for (let index = 1; index <= 200; index++) one.transport.send([one.append(two, index, 1024 ** 2)]);
    for (let round = 1; round <= 20_000; round++) one.transport.send([one.heartbeat(two, round)]);
    const failures = metrics.network.peerSendFailures.of("2").value;
    expect(failures).toBeGreaterThan(200 - 64 - 1);
    expect(failures).toBeLessThan(200 + 20_000 - 64 - 16_000);
    expect(one.logged("the send queue for a member is full")).toBe(2);
    // Up to some ten megabytes are in the system's buffers and not in the queues any more.
    await until("the queues are shown", () => metrics.network.peerQueuedBytes.of("2").value > 48 * 1024 ** 2);
    relay.resume();
    await until("what was queued arrives", () => two.rounds.length >= 16_000);
    expect(two.rounds.slice(0, 16_000)).toEqual(Array.from({ length: 16_000 }, (_, at) => at + 1));
  });

  test("lose only in-flight messages when a connection breaks", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    const relay = await Relay.before(two);
    one.start({ id: 2n, peerUrls: [relay.url] });
    two.start(one);
    await connected(one, two);
    for (let round = 1; round <= 1000; round++) {
      one.transport.send([one.heartbeat(two, round)]);
      if (round === 500) relay.cut();
      await Bun.sleep(round % 10 === 0 ? 1 : 0);
    }
    await until("the last one", () => two.rounds.at(-1) === 1000);
    expect(two.rounds).toEqual([...two.rounds].sort((a, b) => a - b));
    expect(new Set(two.rounds).size).toBe(two.rounds.length);
    expect(two.rounds.length).toBeGreaterThan(500);
  });

  test("use the next peer URL when one cannot be reached", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    one.start({ id: 2n, peerUrls: ["ftp://127.0.0.1:1", await unusedUrl(), two.url] });
    two.start(one);
    await until("they are connected", () => one.connected(two));
    expect(one.logged("a member is unreachable", "the scheme must be http or https")).toBe(1);
  });

  test("try the last working peer URL first", async () => {
    const [one, two, mute] = [await open(1n), await open(2n), await muteServer()];
    const relay = await Relay.before(two);
    one.start({ id: 2n, peerUrls: [relay.url, mute.url] });
    two.start(one);
    await connected(one, two);
    await steadySleep(settledMs + 50);
    const before = relay.accepted;
    relay.cut();
    await until("both lanes come again", () => relay.accepted === before + 2);
    expect(mute.accepted()).toBe(0);
  });

  test("connect over IPv6 and by host name", async () => {
    const [one, two] = [
      await open(1n, { listenUrl: "http://[::1]:0" }),
      await open(2n, { listenUrl: "http://localhost:0" }),
    ];
    expect(one.url).toContain("[::1]");
    one.start(two);
    two.start(one);
    await connected(one, two);
  });

  test("are reachable over IPv4 and IPv6 when they listen on all addresses", async () => {
    const one = await open(1n, { listenUrl: "http://0.0.0.0:0" });
    const port = new URL(one.url).port;
    one.start();
    for (const host of ["127.0.0.1", "[::1]"]) {
      expect(await one.transport.leadsHere(`http://${host}:${port}`)).toBeTrue();
    }
  });

  test("connect over Unix sockets, identified by their paths", async () => {
    const directory = mkdtempSync(join(tmpdir(), "keelson-peers-"));
    const [one, two] = [
      await open(1n, { listenUrl: `unix://${directory}/one` }),
      await open(2n, { listenUrl: `unix://${directory}/two` }),
    ];
    expect(one.url).toBe(`unix://${directory}/one`);
    one.start(two);
    two.start(one);
    await connected(one, two);
    expect(await one.transport.leadsHere(one.url)).toBeTrue();
    rmSync(directory, { recursive: true });
  });

  test("close gracefully: earlier messages are delivered, and later ones are not", async () => {
    const [one, two] = await pair();
    one.transport.send([{ kind: "timeout-now", from: 1n, to: 2n, term: 3 }]);
    const closed = one.transport.close();
    two.transport.send([two.heartbeat(one, 0)]);
    await closed;
    members.splice(members.indexOf(one), 1);
    expect(two.received).toEqual([{ kind: "timeout-now", from: 1n, to: 2n, term: 3 }]);
    two.transport.send([two.heartbeat(one, 1)]);
    await Bun.sleep(20);
    expect(one.received).toEqual([]);
  });

  test("report traffic and round-trip metrics", async () => {
    const metrics = createMetrics();
    const [one, two] = [await open(1n, { metrics: metrics.network }), await open(2n)];
    one.start(two);
    two.start(one);
    await connected(one, two);
    one.transport.send([one.append(two, 1, 1000)]);
    two.transport.send([two.append(one, 1, 500)]);
    await until("both", () => one.received.length === 1 && two.received.length === 1);
    const text = await metrics.text();
    expect(text).toMatch(/etcd_network_peer_sent_bytes_total\{To="2"\} 10\d\d\n/);
    expect(text).toMatch(/etcd_network_peer_received_bytes_total\{From="2"\} 5\d\d\n/);
    expect(text).toMatch(/etcd_network_peer_round_trip_time_seconds_count\{To="2"\} [1-9]/);
    expect(text).toContain('etcd_network_active_peers{Local="1",Remote="2"} 1\n');
    expect(text).toContain('etcd_network_known_peers{Local="1",Remote="2"} 1\n');
    one.knows();
    expect(await metrics.text()).not.toContain('etcd_network_active_peers{Local="1",Remote="2"}');
    expect(one.transport.activeSinceMs(2n)).toBeUndefined();
  });
});

describe("a handshake", () => {
  test("with another cluster is rejected, and logged once on each side", async () => {
    const [one, two] = [await open(1n, { clusterId: 5n }), await open(2n)];
    two.start(one);
    one.start(two);
    await until("both say why", () => {
      return (
        two.logged("request cluster ID mismatch", "wrong-cluster") === 1 &&
        one.logged("request sent was ignored by remote peer due to cluster ID mismatch") === 1
      );
    });
    await Bun.sleep(200);
    expect(two.logged("request cluster ID mismatch")).toBe(1);
    const line = one.log.lines.find(({ message }) => message.endsWith("peer due to cluster ID mismatch"));
    expect(line?.fields["error"]).toBe("cluster ID mismatch");
    expect(two.transport.activeSinceMs(1n)).toBeUndefined();
    one.transport.send([one.heartbeat(two, 1)]);
    expect(two.received).toEqual([]);
  });

  test("at the wrong member's URL is refused", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    two.start(one);
    one.start({ id: 3n, peerUrls: [two.url] });
    await until("it is said", () => one.logged("a member is unreachable", "wrong-member") === 1);
    expect(two.logged("ignored streaming request; ID mismatch")).toBe(1);
    expect(two.transport.activeSinceMs(1n)).toBeUndefined();
  });

  test("omits peer URLs that are invalid in a header", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    two.start(one);
    one.url = "http://\u4e0a\u6d77.example:2380";
    one.start(two);
    await connected(one, two);
  });

  test("with oneself is rejected", async () => {
    const one = await open(1n);
    one.start({ id: 3n, peerUrls: [one.url] });
    await until("it is said", () => one.logged("a member is unreachable", "myself") === 1);
  });

  test("from an unknown member is rejected until the member is known", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    two.start();
    one.start(two);
    await until("it is said", () => one.logged("a member is unreachable", "unknown-member") > 0);
    expect(two.received).toEqual([]);
    // The introduction contains the id and the URLs of the unknown
    // member, so this member may decide to accept it.
    expect(two.unknownMembers[0]).toEqual(one.address);
    two.knows(two.unknownMembers[0]!);
    await until("they are connected", () => two.connected(one));
  });

  test("before the member has started is rejected as retryable", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    one.start(two);
    await until("it is said", () => one.logged("a member is unreachable", "not-ready") > 0);
    two.start(one);
    await connected(one, two);
  });

  test("must complete before proposals are sent, and each unsent one is reported", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    const payloads = [Buffer.alloc(1024)];
    const send = (to: TestMember, batch: number) =>
      one.transport.send([
        { kind: "propose", from: 1n, to: to.id, term: 1, incarnation: 1n, batch, payloads },
      ]);
    one.start(two);
    expect(send(two, 1)).toBeFalse();
    two.start(one);
    await connected(one, two);
    // `connected` reflects only the connection that carries heartbeats.
    await until("the proposal leaves", () => send(two, 2));
    expect(send(one, 3)).toBeFalse();
    await until("it came", () => two.received.length === 1);
    expect(two.received[0]).toMatchObject({ kind: "propose", batch: 2 });
    await two.transport.close();
    await until("it is gone", () => one.transport.roundTripMs(2n) === undefined);
    await until("the other lane is gone, too", () => !send(two, 4));
  });

  test("from a removed member is answered with a removal notice", async () => {
    const [one, two] = await pair();
    two.removedIds.add(1n);
    two.knows();
    await until("it learns of it", () => one.removedBy.length > 0);
    expect(one.removedBy[0]).toBe(2n);
    expect(two.transport.activeSinceMs(1n)).toBeUndefined();
  });

  test("with a member that lost its data is rejected in both directions, and the member is notified", async () => {
    const [one, two, three] = [await open(1n), await open(2n), await open(3n)];
    one.isFresh = true;
    for (const knowing of [two, three]) knowing.livedIds.add(1n);
    // The member without data connects to the others, and they
    // connect to it. Both directions have to be refused.
    one.start(two, three);
    two.start(one, three);
    three.start(one, two);
    await connected(two, three);
    await until("it is told by both", () => new Set(one.lostDataBy).size === 2);
    for (const knowing of [two, three]) {
      expect(knowing.transport.activeSinceMs(1n)).toBeUndefined();
      expect(knowing.transport.roundTripMs(1n)).toBeUndefined();
      knowing.transport.send([knowing.heartbeat(one, 1)]);
    }
    expect(one.received).toEqual([]);
    expect(two.lostDataBy).toEqual([]);
    // Once the member has data, it is accepted like any other.
    one.isFresh = false;
    await connected(one, two);
  });

  test("from an outdated copy is rejected, and does not supersede the member", async () => {
    const [one, two] = await pair();
    two.requiredIndex = one.logEnd.index;
    const copy = await open(1n, { incarnation: 9n });
    copy.logEnd = { ...one.logEnd, index: one.logEnd.index - 1 };
    const sinceMs = two.transport.activeSinceMs(1n);
    copy.start(two);
    await until("the copy is told", () => copy.outdatedReports > 0);
    expect([two.transport.activeSinceMs(1n), one.outdatedReports]).toEqual([sinceMs, 0]);
  });

  test("tells the member whether another process of the sender is connected", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    const seen = new Set<string>();
    two.isOutdatedCopy = (_id, { index }, isSecondProcess) => {
      seen.add(`${index === one.logEnd.index ? "original" : "copy"} ${isSecondProcess}`);
      return isSecondProcess;
    };
    one.start(two);
    two.start(one);
    await connected(one, two);
    const copy = await open(1n, { incarnation: 9n });
    copy.logEnd = { ...one.logEnd, index: one.logEnd.index - 1 };
    copy.start(two);
    await until("the copy is told", () => copy.outdatedReports > 0);
    expect([...seen]).toEqual(["original false", "copy true"]);
  });

  test("does not delay receipts, even in a cluster below the floor", async () => {
    const receipt = { index: 5, term: 1 };
    const [one, two] = [await open(1n), await open(2n)];
    one.levels = { oldest: 8, newest: 9 };
    two.levels = { oldest: 8, newest: 9 };
    one.start(two);
    two.start(one);
    await connected(one, two);
    // The first heartbeat may be queued before the response to the handshake has arrived.
    for (const round of [1, 2]) {
      one.transport.send([{ ...one.heartbeat(two, round), receipt } as PeerMessage]);
      await until("it arrives", () => two.rounds.includes(round));
    }
    expect(two.received.map((message) => Object(message).receipt)).toEqual([receipt, receipt]);
  });

  test("that is rejected for a log that has grown since is repeated, and the member is not notified", async () => {
    const [one, two] = [await open(1n), await open(2n)];
    const introduced = one.logEnd;
    let refusals = 0;
    two.isOutdatedCopy = (_id, { index }) => {
      one.logEnd = { ...introduced, index: introduced.index + 1 };
      if (index === introduced.index) refusals++;
      return index === introduced.index;
    };
    two.start(one);
    one.start(two);
    await connected(one, two);
    expect(refusals).toBeGreaterThan(0);
    expect(one.outdatedReports).toBe(0);
  });

  test("from a member's newer process supersedes the older one", async () => {
    const [one, two] = await pair();
    const later = await open(1n, { incarnation: 9n });
    later.start(two);
    await until("the later is connected", () => later.transport.roundTripMs(2n) !== undefined);
    // The earlier process still runs and keeps trying, but it is refused.
    await until("it is told", () => one.logged("a member is unreachable", "superseded") > 0);
    for (let round = 1; round <= 5; round++) {
      one.transport.send([one.heartbeat(two, 1000 + round)]);
      later.transport.send([later.heartbeat(two, round)]);
      await Bun.sleep(20);
    }
    await until("the later is heard", () => two.rounds.length === 5);
    expect(two.rounds).toEqual([1, 2, 3, 4, 5]);
    // When the later process has ended, the earlier one is accepted again. Nothing
    // else could show which of them is the right one.
    await later.transport.close();
    members.splice(members.indexOf(later), 1);
    await until("the earlier is connected", () => two.transport.activeSinceMs(1n) !== undefined);
  });
});

describe("a member whose address changed", () => {
  /**
   * Starts two members. The second one has a wrong URL of the
   * first: nothing listens there, or something else does.
   */
  const moved = async (staleUrl?: string) => {
    const readPiece = () => Promise.resolve(Buffer.from("a piece"));
    const [one, two] = [await open(1n, { handler: { readPiece } }), await open(2n)];
    two.start({ id: 1n, peerUrls: [staleUrl ?? (await unusedUrl())] });
    one.start(two);
    return { one, two };
  };

  test("receives messages and files over reverse connections", async () => {
    const { one, two } = await moved();
    await withinSteadyDeadline(2_000, () => connected(one, two));
    for (let round = 1; round <= 100; round++) {
      two.transport.send([two.heartbeat(one, round), two.append(one, round, 10_000)]);
      one.transport.send([one.heartbeat(two, round)]);
    }
    await until("everything", () => one.received.length === 200 && two.received.length === 100);
    expect(one.rounds).toEqual(Array.from({ length: 100 }, (_, at) => at + 1));
    expect([one.transport.isDialed, two.transport.isDialed]).toEqual([false, true]);
    const asked = [one.url, two.url, await unusedUrl()].map((url) => one.transport.leadsHere(url));
    expect(await Promise.all(asked)).toEqual([true, false, false]);
    expect(Buffer.from(await two.transport.fetchPiece(1n, "a", 0, 100)).toString()).toBe("a piece");
  });

  test("reconnects when those connections break, and is dialed once its address is known", async () => {
    const { one, two } = await moved();
    await connected(one, two);
    await two.transport.close();
    members.splice(members.indexOf(two), 1);
    await until("it is missed", () => one.transport.activeSinceMs(2n) === undefined);
    const again = await open(2n, { listenUrl: two.url, incarnation: 2n });
    again.start({ id: 1n, peerUrls: [await unusedUrl()] });
    // A connection that was offered before the restarted member knew the others was
    // refused. The next one follows after `retryRefusedMs`.
    await until("they are connected again", () => one.connected(again) && again.connected(one));
    again.knows(one);
    again.transport.send([again.heartbeat(one, 7)]);
    await until("it is heard", () => one.rounds.includes(7));
  });

  test("reconnects after a firewall drops its idle reverse connection", async () => {
    const electionTimeoutMs = 500;
    const [one, two] = [await open(1n, { electionTimeoutMs }), await open(2n, { electionTimeoutMs })];
    const relay = await Relay.before(two);
    two.start({ id: 1n, peerUrls: [await unusedUrl()] });
    one.start({ id: 2n, peerUrls: [relay.url] });
    await connected(one, two);
    relay.forget();
    await until("it is missed", () => one.transport.activeSinceMs(2n) === undefined);
    await until("they are connected again", () => one.connected(two) && two.connected(one));
  });

  test("receives messages on its newest reverse connection", async () => {
    // Long enough for connections that are never answered.
    const two = await open(2n, { electionTimeoutMs: 20_000 });
    two.start({ id: 1n, peerUrls: [await unusedUrl()] });
    const identity = { clusterId, memberId: 1n, incarnation: 1n, levels: () => two.levels };
    const head = helloHeaders(identity, 2n).map(([name, value]) => `${name}: ${value}\r\n`);
    const offer = async () => {
      const socket = connect(Number(new URL(two.url).port), "127.0.0.1");
      sockets.push(socket.on("error", () => {}));
      const offered = { socket, text: "" };
      socket.on("data", (chunk: Buffer) => (offered.text += chunk.toString("latin1")));
      socket.write(`POST ${offerPath} HTTP/1.1\r\n${head.join("")}\r\n`);
      await until("it is taken", () => offered.text.startsWith("HTTP/1.1 101 "));
      return offered;
    };
    const isUsed = ({ text }: { text: string }) => text.includes("PRI * HTTP/2.0");
    const used = [await offer(), await offer()];
    await until("both lanes have one", () => used.every(isUsed));
    const kept: Awaited<ReturnType<typeof offer>>[] = [];
    for (let count = 0; count <= sparesMax; count++) kept.push(await offer());
    await until("the oldest gives way", () => kept[0]!.socket.destroyed);
    used[0]!.socket.destroy();
    await until("the newest is used", () => isUsed(kept.at(-1)!));
    expect(kept.filter(isUsed)).toHaveLength(1);
  });

  test("is not confused with a member at its former address, and a foreign member is not accepted", async () => {
    const three = await open(3n);
    three.start();
    const { one, two } = await moved(three.url);
    await connected(one, two);
    two.transport.send([two.heartbeat(one, 1)]);
    await until("it is heard", () => one.rounds.length === 1);
    expect(three.received).toEqual([]);

    const stranger = await open(1n, { clusterId: 5n });
    const alone = await open(4n);
    alone.start({ id: 1n, peerUrls: [await unusedUrl()] });
    stranger.start(alone);
    await Bun.sleep(1_000);
    expect(alone.transport.roundTripMs(1n)).toBeUndefined();
    expect(stranger.transport.activeSinceMs(4n)).toBeUndefined();
  });
});
