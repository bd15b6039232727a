import { Type } from "@sinclair/typebox";
import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { InvariantError } from "../../base/assert";
import { refuse } from "../../base/errors";
import { noMember } from "../../base/ids";
import { PeerCallError, PeerCalls } from "./peer-calls";
import type { MemberMessage } from "./peer-message";
import { type Codec, json, peerMethod } from "./peer-method";

const utf8: Codec<string> = {
  encode: (text) => Buffer.from(text),
  decode: (body) => Buffer.from(body).toString(),
};
const method = (name: string) => peerMethod(name, utf8, utf8, 1_000);
const echo = method("echo");
const list = peerMethod("list", json(Type.Number()), json(Type.Array(Type.Number())), 1_000);

/** Two members, and the messages between them. */
class Pair {
  readonly clock = new VirtualClock();
  readonly passed: MemberMessage[] = [];
  /** How many times each message arrives. */
  copies: (message: MemberMessage) => number = () => 1;
  leader = noMember;
  readonly asker = this.#calls(1n, 100n);
  readonly answerer = this.#calls(2n, 200n);

  #calls(self: bigint, incarnation: bigint): PeerCalls {
    return new PeerCalls({
      self,
      incarnation,
      clock: this.clock,
      leader: () => this.leader,
      members: () => [1n, 2n].map((ID) => ({ ID, name: `m${ID}` })),
      send: (message) => {
        this.passed.push(message);
        for (let copy = this.copies(message); copy > 0; copy--)
          this.clock.after(1, () => this.deliver(message));
      },
    });
  }

  deliver(message: MemberMessage): void {
    if (message.kind !== "call" && message.kind !== "call-answer") return;
    (message.to === 1n ? this.asker : this.answerer).receive(message);
  }

  call(name: string, text = "", timeoutMs?: number): unknown {
    return this.clock.settle(
      this.asker.call(2n, method(name), text, timeoutMs).catch((error: unknown) => error),
    );
  }
}

test("a call returns a result, a rejection or a failure", () => {
  const pair = new Pair();
  pair.answerer.answer(echo, (text, from) => `${from}:${text}`);
  pair.answerer.answer(method("refuse"), () => Promise.reject(refuse("learnerNotReady")));
  pair.answerer.answer(method("fail"), () => Promise.reject(new Error("broken")));
  expect(pair.call("echo", "hello")).toBe("1:hello");
  expect(pair.call("refuse")).toMatchObject({ message: refuse("learnerNotReady").message, definite: true });
  expect(pair.call("fail")).toBeInstanceOf(PeerCallError);
  expect(String(pair.call("no such method"))).toContain("unknown method");
});

test("a starting member answers the calls that it can, and reports that it is starting for the others", () => {
  const pair = new Pair();
  pair.answerer.isStarting = true;
  expect(pair.call("echo")).toMatchObject({ message: "member 2: still starting" });
  pair.answerer.answer(echo, (text) => text);
  expect(pair.call("echo", "hello")).toBe("hello");
});

test("a member calls itself without sending a message", () => {
  const pair = new Pair();
  pair.asker.answer(echo, (text) => text);
  expect(pair.clock.settle(pair.asker.call(1n, echo, "x"))).toBe("x");
  expect(pair.passed).toEqual([]);
});

test("a duplicate request is handled once, and a duplicate response is delivered once", () => {
  const pair = new Pair();
  pair.copies = () => 3;
  let handled = 0;
  pair.answerer.answer(method("count"), () => String(++handled));
  expect([pair.call("count"), pair.call("count")]).toEqual(["1", "2"]);
  pair.clock.run(100);
  expect(handled).toBe(2);
});

test("a lost request or response causes a timeout with an unknown outcome", () => {
  for (const lost of ["call", "call-answer"] as const) {
    const pair = new Pair();
    pair.copies = ({ kind }) => (kind === lost ? 0 : 1);
    pair.answerer.answer(echo, (text) => text);
    expect(pair.call("echo", "x", 500)).toMatchObject({
      message: refuse("timeout").message,
      definite: false,
    });
    expect(pair.clock.monotonicMs()).toBeGreaterThanOrEqual(500);
  }
});

test("[R16] responses for another incarnation or from another member are ignored", () => {
  const pair = new Pair();
  pair.copies = () => 0;
  const asked = pair.asker.call(2n, echo, "").catch((error: unknown) => error);
  const answer = { kind: "call-answer", to: 1n, id: 1, outcome: "ok", body: new Uint8Array(0) } as const;
  pair.asker.receive({ ...answer, from: 2n, incarnation: 99n });
  pair.asker.receive({ ...answer, from: 3n, incarnation: 100n });
  expect(pair.clock.settle(asked)).toMatchObject({ message: refuse("timeout").message });
});

test("calls beyond the limit are rejected immediately, and a shutdown fails pending calls", async () => {
  const pair = new Pair();
  pair.copies = () => 0;
  const outcomes: unknown[] = [];
  for (let i = 0; i < 4_097; i++) {
    pair.asker.call(2n, echo, "").catch((error: unknown) => outcomes.push(error));
  }
  await Bun.sleep(0);
  expect(outcomes).toHaveLength(1);
  expect(outcomes[0]).toMatchObject({ message: refuse("requestTooManyRequests").message, definite: true });
  pair.asker.stop();
  await Bun.sleep(0);
  expect(outcomes).toHaveLength(4_097);
  expect(outcomes.at(-1)).toMatchObject({ message: refuse("stopped").message });
});

test("a second handler for a name breaks an invariant, and the first one stays", () => {
  const pair = new Pair();
  pair.answerer.answer(echo, () => "first");
  expect(() => pair.answerer.answer(method("echo"), () => "second")).toThrow(InvariantError);
  expect(pair.call("echo")).toBe("first");
});

test("an invalid request fails the call, unless a lazy handler refuses before it decodes", () => {
  const pair = new Pair();
  pair.answerer.answer(list, (number) => [number]);
  pair.answerer.answerLazily({ ...list, name: "lazy" }, () => Promise.reject(refuse("notLeader")));
  expect(String(pair.call("list", "{"))).toContain("not valid JSON");
  expect(pair.call("lazy", "{")).toMatchObject({ message: refuse("notLeader").message });
});

test("a call to the leader is refused while there is none", () => {
  const pair = new Pair();
  pair.answerer.answer(echo, (text) => text);
  const ask = () => pair.clock.settle(pair.asker.callLeader(echo, "x"));
  expect(ask).toThrow(refuse("noLeader").message);
  pair.leader = 2n;
  expect(ask()).toBe("x");
});

test("a call to all members has no response for a member that times out", () => {
  const pair = new Pair();
  pair.asker.answer(list, (number) => [number, 1]);
  pair.answerer.answer(list, (number) => [number, 2]);
  expect(pair.clock.settle(pair.asker.callAll(list, 7))).toEqual([
    { id: 1n, name: "m1", response: [7, 1] },
    { id: 2n, name: "m2", response: [7, 2] },
  ]);
  pair.copies = () => 0;
  const answers = pair.clock.settle(pair.asker.callAll(list, 7, () => [0]));
  expect(answers.map(({ response }) => response)).toEqual([[0], undefined]);
});
