import { expect, test } from "bun:test";
import type { Raft } from "../../consensus/raft";
import type { MemberId } from "../../base/ids";
import { ReceivedProposals } from "./received-proposals";
import type { MemberMessage } from "./peer-message";
import type { Clock } from "../../base/ports";

/** A member that leads or has stopped leading, and the proposals that followers send to it. */
class Stage {
  role: "leader" | "follower" = "leader";
  term = 5;
  transferee: MemberId = 0n;
  overloaded = false;
  stuck = false;
  nowMs = 0;
  appended = 0;
  readonly said: string[] = [];
  readonly forwarded = new ReceivedProposals({
    self: 1n,
    raft: {
      briefStatus: () => ({ role: this.role, term: this.term, transferee: this.transferee }),
      propose: (payloads: readonly Uint8Array[]) => {
        this.appended += payloads.length;
        return { ok: true };
      },
    } as unknown as Raft,
    clock: { monotonicMs: () => this.nowMs } as Clock,
    logClock: { nowMs: () => this.nowMs },
    overloaded: () => this.overloaded,
    stuck: () => this.stuck,
    stuckMaxMs: 3_000,
    send: (message: MemberMessage) => {
      if (message.kind === "propose-refused") this.said.push(`${message.batch} ${message.reason}`);
    },
  });

  receive(batch: number, term = this.term, incarnation = 1n): this {
    const payloads = [new Uint8Array(1), new Uint8Array(1)];
    this.forwarded.receive({ kind: "propose", from: 2n, to: 1n, term, incarnation, batch, payloads });
    return this;
  }

  propose(): this {
    this.forwarded.propose();
    return this;
  }

  become(role: "leader" | "follower", term: number): this {
    this.role = role;
    this.term = term;
    this.forwarded.stateChanged();
    return this;
  }
}

test("a leader accepts each batch once, despite duplicates", () => {
  const stage = new Stage().receive(1).receive(1).propose().receive(1).receive(2).propose();
  expect(stage.appended).toBe(4);
  stage.receive(1, 5, 2n).propose();
  expect(stage.appended).toBe(6);
  expect(stage.said).toEqual([]);
});

test("a leader accepts only batches addressed to its current term", () => {
  const stage = new Stage().receive(1, 4).receive(2, 6).propose();
  expect([stage.appended, stage.said]).toEqual([0, []]);
});

test("a batch that arrives after its leader's term is rejected, because none of it was appended", () => {
  const stage = new Stage().receive(1).propose().become("follower", 6).receive(2, 5);
  expect(stage.said).toEqual(["2 not-leader"]);
});

test("a duplicate of an appended batch is neither rejected nor appended again", () => {
  const stage = new Stage().receive(1).propose().become("follower", 6).receive(1, 5).propose();
  stage.become("leader", 7).receive(1, 5).propose();
  expect([stage.appended, stage.said]).toEqual([2, []]);
});

test("a batch for a term that is no longer tracked gets no response", () => {
  const stage = new Stage().become("follower", 5).receive(1, 5).receive(2, 4).propose();
  expect([stage.appended, stage.said]).toEqual([0, []]);
});

test("held batches are returned when leadership is lost", () => {
  const stage = new Stage().receive(1).receive(2).become("follower", 6).propose();
  expect([stage.appended, stage.said]).toEqual([0, ["1 not-leader", "2 not-leader"]]);
});

test("batches wait during a leader transfer, and are appended if it fails", () => {
  const stage = new Stage();
  stage.transferee = 3n;
  stage.receive(1).propose();
  expect([stage.appended, stage.said]).toEqual([0, []]);
  stage.transferee = 0n;
  stage.propose();
  expect(stage.appended).toBe(2);
});

test("an overloaded leader's rejection is final", () => {
  const stage = new Stage();
  stage.overloaded = true;
  stage.receive(1).propose();
  stage.overloaded = false;
  stage.receive(1).propose();
  expect([stage.appended, stage.said]).toEqual([0, ["1 overloaded"]]);
});

test("while the leader cannot write, batches wait a limited time for the next leader", () => {
  const stage = new Stage();
  stage.stuck = true;
  stage.receive(1).propose();
  stage.nowMs = 2_999;
  stage.propose();
  expect([stage.appended, stage.said]).toEqual([0, []]);
  stage.become("follower", 6);
  expect(stage.said).toEqual(["1 not-leader"]);
  stage.become("leader", 7).receive(2).propose();
  stage.nowMs = 6_000;
  stage.propose();
  expect([stage.appended, stage.said]).toEqual([0, ["1 not-leader", "2 overloaded"]]);
});
