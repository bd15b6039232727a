/**
 * A process in managed mode. It outlives its members: it prepares the volume, waits where it must, and says when the
 * running member has to be stopped for a repair. `stage.ts` has its stages, and `preparation.ts` the steps before a start.
 */
import { Value } from "@sinclair/typebox/value";
import { assert } from "../../base/assert";
import { attempt } from "../../base/attempt";
import { hexId } from "../../base/ids";
import { RemovedMemberError } from "../../member/data-directory";
import {
  clusterSizeMax,
  diverged,
  type JoinAnswer,
  NameShape,
  PeerUrlsShape,
  type Trouble,
  type Waiting,
} from "../../member/managed/protocol";
import { NameTakenError } from "../../member/managed/name-check";
import type { Member } from "../../member/member";
import { decodeJson, encodeJson } from "../../member/requests/peer-json";
import type { LogIdentity } from "../../storage/wal/types";
import { callBack, isReachedAt } from "./call-back";
import { clusterReportOf, helloOf, type ProcessFacts } from "./hello";
import type { NodeIo, NodeOptions } from "./io";
import { type Hello, RequestShape } from "./messages";
import { type ManagedStart, Preparation } from "./preparation";
import { Stages } from "./stage";
import { Supervision } from "./supervision";
import { removed } from "./supervision-rules";
import { announceMs, Contacts } from "./survey";
import { Volume } from "./volume";
import { withoutAdvice } from "../../base/explained-error";

export type { ManagedStart };

const retryMs = 500;
/** Failures that are expensive to repeat. */
const slowRetryMs = 5_000;

export class ManagedNode {
  readonly #options: NodeOptions;
  readonly #io: NodeIo;
  readonly #incarnation: string;
  readonly #volume: Volume;
  readonly #contacts: Contacts;
  readonly #stages = new Stages();
  readonly #preparation: Preparation;
  /** A process can be closed in any stage. */
  readonly #closing = new AbortController();
  /** The wait that was last reported. It is not part of the stage, because it stands until a later step has a result. */
  #waiting: Waiting | undefined;
  /** Read once for each wait, because that scans the whole log. */
  #idleLog: Hello["idleLog"];

  /** The data directory must exist and be locked. Throws if the options or the volume's file cannot be used. */
  constructor(options: NodeOptions, io: NodeIo) {
    checkOptions(options);
    this.#options = options;
    this.#io = io;
    this.#incarnation = hexId(io.rng.bits64());
    this.#volume = new Volume(options, io);
    this.#contacts = new Contacts(options, io, this.#volume);
    this.#preparation = new Preparation(options, io, {
      incarnation: this.#incarnation,
      volume: this.#volume,
      contacts: this.#contacts,
      stages: this.#stages,
      closed: this.#closing.signal,
      restoreProgress: (message) => this.#report({ reason: "forming", message }),
    });
    this.#announceWhileStarting();
  }

  /** A start can take longer than the time for which empty volumes listen, and this may be the last copy of the data. */
  #announceWhileStarting(): void {
    if (this.#closing.signal.aborted) return;
    const { current: stage, memberId, trouble } = this.#stages;
    const isCopy = stage.kind === "refused" && stage.refusal.reason === "duplicate";
    const isMember =
      memberId !== undefined &&
      trouble?.cause !== "removed" &&
      !isCopy &&
      this.#waiting?.cause !== "unlisted-cluster";
    if (stage.kind !== "running" && isMember)
      this.#contacts.announceTo(this.#contacts.others, this.#options.peerUrls[0]!);
    this.#io.clock.after(announceMs, () => this.#announceWhileStarting());
  }

  /** Why {@link prepare} is waiting. */
  get waiting(): Waiting | undefined {
    return this.#waiting;
  }

  /** Await this right after calling {@link supervise}. If it is false, that call ends, and no client may be served. */
  get mayServe(): Promise<boolean> {
    const stage = this.#stages.current;
    assert(stage.kind === "running", "no member is supervised");
    return stage.mayServe;
  }

  /** Whether the member on the volume was created in managed mode. Its cluster cannot be under conversion then. */
  get hasCreatedMember(): boolean {
    const { founded, wasAdmitted } = this.#volume.note;
    return founded !== undefined || wasAdmitted === true;
  }

  /** Answers the request of an authenticated peer, at any time. Rejects with a `PeerJsonError` if it is malformed. */
  async answer(body: Uint8Array): Promise<Uint8Array> {
    const request = decodeJson(RequestShape, body);
    const stage = this.#stages.current;
    const member = stage.kind === "running" && !stage.member.stopping ? stage.member : undefined;
    switch (request.kind) {
      case "hello":
        return encodeJson(this.#hello(member, request.memberId));
      case "cluster-exists":
        this.#contacts.heard(request);
        return encodeJson({});
      case "call-back":
        return encodeJson(await callBack(this.#io, request.url));
      case "join": {
        const stopped: JoinAnswer = {
          kind: "wait",
          waiting: { reason: "busy", message: "the peer is restarting" },
        };
        return encodeJson((await member?.managed.join(request.request)) ?? stopped);
      }
    }
  }

  /**
   * Waits until the volume holds a member that may start: its own, a founder, or a new learner. Resolves with undefined
   * after {@link close}.
   */
  async prepare(): Promise<ManagedStart | undefined> {
    const stages = this.#stages;
    const closed = this.#closing.signal;
    if (stages.current.kind === "stopped") stages.checkAgain();
    while (!closed.aborted) {
      const outcome = await this.#preparation.step(this.#waiting);
      if (closed.aborted) break;
      if (outcome === undefined) continue;
      const isIdle =
        "reason" in outcome && stages.trouble === undefined && !this.#preparation.facts.hasRivals;
      this.#idleLog = isIdle ? (this.#idleLog ?? this.#readIdleLog()) : undefined;
      this.#report("reason" in outcome ? outcome : undefined);
      if (!("reason" in outcome)) {
        stages.enter({ kind: "starting", memberId: stages.memberId });
        return outcome;
      }
      await this.#pauseAfter(outcome);
    }
    return undefined;
  }

  /**
   * Call this when the member could not start, or failed. Returns true if {@link prepare} will repair it or wait. Otherwise the
   * process should exit. `isDamage` must be false for a newer format, a permission error and a full disk.
   */
  async failed(error: unknown, isDamage: boolean): Promise<boolean> {
    if (error instanceof RemovedMemberError) await this.#preparation.retire(removed);
    else if (error instanceof NameTakenError)
      this.#stages.refuse({ reason: "duplicate", message: error.message });
    else if (isDamage) await this.#preparation.retire({ cause: "damaged", reason: withoutAdvice(error) });
    else return false;
    return true;
  }

  /** Call this before {@link prepare} if damage ended the previous process. The data may still be able to vote. */
  foundDamageEarlier(identity: LogIdentity, reason: string): Promise<void> {
    return this.#preparation.adoptDamaged(identity, reason);
  }

  /**
   * Call this as soon as the member has started. If it resolves with a trouble, stop the member and call {@link prepare}
   * again. It resolves with undefined if the member stops for another reason.
   */
  async supervise(member: Member): Promise<Trouble | undefined> {
    const { memberId } = this.#stages;
    const { promise, resolve: mayServe } = Promise.withResolvers<boolean>();
    this.#stages.enter({ kind: "running", memberId, member, mayServe: promise });
    const supervision = new Supervision(
      member,
      this.#options,
      this.#io,
      this.#volume,
      this.#contacts,
      this.#incarnation,
    );
    const found = await supervision.run(mayServe);
    this.#stages.enter({ kind: "stopped", memberId });
    if (found === undefined) return undefined;
    // The fence takes precedence, because a repair for any other cause would delete the data.
    const trouble = member.fence.reason === undefined ? found : diverged(member.fence.reason);
    await this.#preparation.retire(trouble, { canVote: trouble.cause === "damaged" });
    return trouble;
  }

  /** Whether the other members of `member` reach this process at `url`. Undefined if none of them can tell. */
  isReachedAt(url: string, member: Member): Promise<boolean | undefined> {
    const self = { incarnation: this.#incarnation, clusterId: hexId(member.clusterId) };
    return isReachedAt(url, self, this.#contacts, this.#io);
  }

  /** Ends {@link prepare} after its current step. */
  close(): void {
    this.#closing.abort();
  }

  /** Resolves when the next step is due, or on {@link close}. */
  #pauseAfter({ reason, cause }: Waiting): Promise<void> {
    const { clock, rng } = this.#io;
    const isExpensive = reason === "disk" || cause === "restore-failed";
    return new Promise((resolve) => {
      const wake = () => {
        cancel();
        this.#closing.signal.removeEventListener("abort", wake);
        resolve();
      };
      const cancel = clock.after((isExpensive ? slowRetryMs : retryMs) + rng.below(retryMs), wake);
      this.#closing.signal.addEventListener("abort", wake);
    });
  }

  #readIdleLog(): Hello["idleLog"] {
    const { member } = this.#volume.note;
    // The start reports why the log cannot be read.
    const end = member && attempt(() => this.#volume.readLog()?.end);
    return end && { clusterId: member!.clusterId, end };
  }

  #hello(member: Member | undefined, about: string | undefined): Hello {
    const { note } = this.#volume;
    const facts: ProcessFacts = {
      ...this.#preparation.facts,
      incarnation: this.#incarnation,
      note,
      memberId: this.#stages.memberId,
      restoreSource: this.#io.restore?.source,
      idleLog: this.#idleLog,
      waiting: this.#waiting,
      trouble: this.#stages.trouble,
      cluster: member && clusterReportOf(member, note.fork?.id ?? "", about),
    };
    return helloOf(facts, this.#options);
  }

  #report(waiting: Waiting | undefined): void {
    if (waiting?.message === this.#waiting?.message) return;
    this.#waiting = waiting;
    if (waiting !== undefined) {
      const level = waiting.reason === "forming" || waiting.reason === "busy" ? "info" : "warn";
      this.#io.log(level, `managed mode: ${waiting.message}`, { reason: waiting.reason });
    }
    this.#io.waiting?.(waiting);
  }
}

/** Peers would reject each message of a member with other values. */
function checkOptions({ name, peerUrls, size }: NodeOptions): void {
  if (!Number.isInteger(size) || size < 1 || size > clusterSizeMax)
    throw new RangeError(`--cluster-size must be between 1 and ${clusterSizeMax}`);
  if (!Value.Check(NameShape, name))
    throw new RangeError(
      "in managed mode, --name must be 1 to 253 characters long and must not contain control characters",
    );
  if (!Value.Check(PeerUrlsShape, peerUrls))
    throw new RangeError(
      "--initial-advertise-peer-urls must have 1 to 4 URLs of at most 300 characters in managed mode",
    );
}
