/** The peer call with which a member takes, lists, reads, verifies and removes the snapshots of another one. */
import { type Static, type TSchema, Type } from "@sinclair/typebox";
import { thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import type { MemberId } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { decodeJson, encodeJson, HexId, oneOf } from "../../member/requests/peer-json";
import { json, peerMethod, rawBytes } from "../../member/requests/peer-method";
import type { JobContext } from "../jobs";
import { answerOf } from "../other-member";
import type { LocalSnapshots } from "./local-snapshots";
import { InfoShape, type SnapshotInfo, type SnapshotVerdict, VerdictShape } from "./snapshot-info";

type Host = MemberWith<"cluster" | "requests">;

/** Timeout for taking or checking a snapshot on another member, which takes minutes for many gigabytes. */
const longCallTimeoutMs = 30 * 60_000;
/** Interval between two requests for another member's progress. */
const progressEveryMs = 100;

const named = { name: Type.String() };
/** An id chosen by the requesting member, with which it can poll or cancel a "take" or "verify" request. */
const work = Type.Optional(Type.String());
const QuestionShape = Type.Union([
  Type.Object({ ask: Type.Literal("list") }),
  /** For `keep` and `before` see `StoredSnapshots.take`. */
  Type.Object({
    ask: Type.Literal("take"),
    work,
    keep: Type.Optional(Type.Boolean()),
    before: Type.Optional(HexId),
  }),
  Type.Object({ ask: Type.Literal("verify"), ...named, work }),
  Type.Object({ ask: oneOf("progress", "give-up"), work: Type.String() }),
  Type.Object({ ask: oneOf("info", "remove"), ...named }),
  Type.Object({
    ask: Type.Literal("read"),
    ...named,
    offset: Type.Integer({ minimum: 0 }),
    length: Type.Integer({ minimum: 0 }),
  }),
]);
type Question = Static<typeof QuestionShape>;
/** The response to "read" is a piece of the file. The others are JSON, with a schema for each question. */
export const snapshotsMethod = peerMethod("snapshots", json(QuestionShape), rawBytes, 10_000);

const ProgressShape = Type.Object({ done: Type.Number(), total: Type.Number() });
type Progress = Static<typeof ProgressShape>;

/** JSON has no `undefined`, so a missing value is sent as null. */
function orNull<Shape extends TSchema>(shape: Shape) {
  return Type.Union([shape, Type.Null()]);
}

/** A "take" or "verify" job that another member requested. That member can poll the job's progress or cancel it. */
class RequestedJob extends PlainCall implements JobContext {
  at: Progress | undefined;

  constructor() {
    super(thisMember);
  }

  progress(done: number, total: number): void {
    this.at = { done, total };
  }
}

/** Answers the calls of other members. */
export function answerSnapshotCalls(member: Host, local: LocalSnapshots): void {
  const jobs = new Map<string, RequestedJob>();
  const run = async <Outcome>(
    id: string | undefined,
    perform: (job: JobContext) => Promise<Outcome>,
  ): Promise<Outcome> => {
    const job = new RequestedJob();
    if (id === undefined) return perform(job);
    jobs.set(id, job);
    try {
      return await perform(job);
    } finally {
      jobs.delete(id);
    }
  };
  const answer = async (question: Exclude<Question, { ask: "read" }>): Promise<unknown> => {
    switch (question.ask) {
      case "take":
        return run(question.work, (job) => local.take(question.keep ?? true, question.before, job));
      case "verify":
        return run(question.work, (job) => local.verify(question.name, job));
      case "progress":
        return jobs.get(question.work)?.at;
      case "give-up":
        return jobs.get(question.work)?.cancel();
      case "list":
        return local.list();
      case "info":
        return local.info(question.name);
      case "remove":
        return local.remove(question.name);
    }
  };
  member.calls.answer(snapshotsMethod, async (question) => {
    if (question.ask === "read") return local.read(question.name, question.offset, question.length);
    return encodeJson((await answer(question)) ?? null);
  });
}

/** The snapshots of one member, reached through peer calls. */
export class PeerSnapshots {
  constructor(
    private readonly member: Host,
    private readonly to: MemberId,
  ) {}

  take(keep: boolean, before: string | undefined, context: JobContext): Promise<SnapshotInfo> {
    const source = before === undefined ? {} : { before };
    return this.#followed(InfoShape, (work) => ({ ask: "take", work, keep, ...source }), context);
  }

  list(timeoutMs?: number): Promise<SnapshotInfo[]> {
    return this.#ask(Type.Array(InfoShape), { ask: "list" }, timeoutMs);
  }

  async info(name: string, timeoutMs?: number): Promise<SnapshotInfo | undefined> {
    return (await this.#ask(orNull(InfoShape), { ask: "info", name }, timeoutMs)) ?? undefined;
  }

  read(name: string, offset: number, length: number): Promise<Uint8Array> {
    return this.#call({ ask: "read", name, offset, length });
  }

  verify(name: string, context: JobContext): Promise<SnapshotVerdict> {
    return this.#followed(VerdictShape, (work) => ({ ask: "verify", name, work }), context);
  }

  remove(name: string): Promise<boolean> {
    return this.#ask(Type.Boolean(), { ask: "remove", name });
  }

  #call(question: Question, timeoutMs?: number): Promise<Uint8Array> {
    return answerOf(this.member.calls.call(this.to, snapshotsMethod, question, timeoutMs));
  }

  async #ask<Shape extends TSchema>(
    shape: Shape,
    question: Question,
    timeoutMs?: number,
  ): Promise<Static<Shape>> {
    return decodeJson(shape, await this.#call(question, timeoutMs));
  }

  /** Runs a "take" or "verify" job on another member and polls its progress. Canceling `context` cancels that job. */
  async #followed<Shape extends TSchema>(
    shape: Shape,
    questionOf: (work: string) => Question,
    context: JobContext,
  ): Promise<Static<Shape>> {
    const work = String(this.member.randomId());
    let over = false;
    let total: number | undefined;
    const outcome = this.#ask(shape, questionOf(work), longCallTimeoutMs).finally(() => {
      over = true;
    });
    const follow = async (): Promise<void> => {
      for (;;) {
        await Promise.race([outcome, this.member.pause(progressEveryMs)]);
        if (over || this.member.stopping) return;
        const question: Question = { ask: "progress", work };
        const at = await this.#ask(orNull(ProgressShape), question);
        if (at === null || over) continue;
        ({ total } = at);
        context.progress(at.done, total);
      }
    };
    // Errors here do not matter: even if the progress cannot be read or the cancellation
    // fails, the work itself may finish.
    follow().catch(() => {});
    context.onCancel(() => {
      this.#ask(Type.Null(), { ask: "give-up", work }).catch(() => {});
    });
    const result = await outcome;
    // Polling stops before the job completes, so the last reported progress is below the total.
    if (total !== undefined) context.progress(total, total);
    return result;
  }
}
