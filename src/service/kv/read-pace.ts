/** Scheduling and backpressure for streamed reads. `member/waiting.md` lists the limits on slow clients. */
import type { Call } from "../../api/call";
import { Gate } from "../../api/gate";
import { refuse } from "../../base/errors";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";

/** A client is considered stalled if sending one part of the response takes longer than this. */
const stalledMs = 10_000;
const checkIntervalMs = 1_000;

/** The records that one step has read. */
interface Slice {
  readonly encoded: Uint8Array;
  readonly keys: number;
  readonly done: boolean;
}

export class ReadPace {
  /** When fair scheduling is disabled, this limits streamed reads to one slice per event-loop turn. */
  readonly #steps = new Gate(1);

  constructor(private readonly member: MemberWith<"quotas">) {}

  /** Schedules one slice of a read, and reports its time and bytes to the fair scheduler. */
  step<Result extends Slice>(call: Call, read: () => Result): Promise<Result> {
    const { member } = this;
    const run = (): Result => {
      checkWanted(member, call);
      const beganAtMs = member.monotonicMs();
      const slice = read();
      const tookMs = member.monotonicMs() - beganAtMs;
      call.trace?.worked(beganAtMs, tookMs, slice.keys);
      member.scheduler.didSlice(tookMs, slice.encoded.length);
      return slice;
    };
    if (member.scheduler.isEnabled) return member.scheduler.read(call, run, "list");
    return this.#steps.pass(async () => {
      const slice = run();
      if (!slice.done) await member.yield();
      return slice;
    });
  }

  /** Waits for `received`. Calls `check` immediately and then once a second, and rejects if it throws. */
  async waitForClient(
    call: Call,
    received: Promise<void>,
    check: (isStalled: boolean) => void,
  ): Promise<void> {
    const isReceived = waitIn("respond", call, received).then(() => true);
    for (let waitedMs = 0; ; waitedMs += checkIntervalMs) {
      // A list whose response was never started has no reader that would end the wait.
      if (call.canceled) throw refuse("canceled");
      check(waitedMs > stalledMs);
      if (await Promise.race([isReceived, this.member.pause(checkIntervalMs).then(() => false)])) return;
    }
  }
}

/** Call this after a wait. Throws if the member is stopping or the call was canceled. */
export function checkWanted(member: MemberWith, call: Call): void {
  if (member.stopping) throw refuse("stopped");
  if (call.canceled) throw refuse("canceled");
}
