/**
 * Creates the watch hub of a member. The hub sends events to watchers in slices, so that
 * other work can run in between.
 */
import { fromBinaryString } from "../base/bytes";
import { loneRangeBytesMax, watchersBytesMax } from "../base/limits";
import { contendedBudget, fragmentOverheadBytes } from "../watch/bounds";
import { type CatchUpScheduler, WatchHub } from "../watch/hub";
import type { WatchStream } from "../watch/stream";
import type { Scheduler } from "./scheduling/scheduler";
import type { Headers } from "./headers";
import type { MemberOptions } from "./options";
import { TimedWatchHub } from "./timed-watch-hub";
import type { Ports } from "./ports";
import type { StateMachine } from "../state/state-machine";

/** What the watch hub needs from its member. */
interface WatchHost {
  readonly state: Pick<StateMachine, "history">;
  readonly headers: Pick<Headers, "bytes">;
  readonly options: Pick<MemberOptions, "requestBytesMax" | "watchProgressIntervalMs" | "observer">;
  readonly scheduler: Scheduler;
  readonly stopping: boolean;
}

/** Creates the hub. `fatal` is called with an error after which the process must end. */
export function watchHubOf(
  member: WatchHost,
  { clock, rng }: Pick<Ports, "clock" | "rng">,
  fatal: (error: unknown) => void,
): WatchHub {
  const feed = (): void => {
    clock.defer(() => {
      if (member.stopping) return;
      try {
        if (hub.work()) feed();
      } catch (error) {
        fatal(error);
      }
    });
  };
  const options: ConstructorParameters<typeof WatchHub>[0] = {
    history: member.state.history,
    header: (revision) => member.headers.bytes(revision),
    wake: feed,
    fragmentBytes: member.options.requestBytesMax + fragmentOverheadBytes,
    revisionBytesMax: loneRangeBytesMax / 2,
    watchersBytesMax,
    progressIntervalMs: member.options.watchProgressIntervalMs,
    jitter: () => rng.below(1_000_000) / 1_000_000,
    ...(member.scheduler.isEnabled && { scheduler: fairCatchUp(member, () => hub, clock, fatal) }),
  };
  const { observer } = member.options;
  const hub: WatchHub =
    observer === undefined ? new WatchHub(options) : new TimedWatchHub(options, clock, observer);
  return hub;
}

/** The requester for streams without a client. The member opens those itself, for locks and elections. */
const ownWatches = { caller: { user: "" } };

/**
 * Lets lagging watchers catch up through the fair scheduler. Each stream has at most one step queued, which is charged
 * to the flow of the stream's first unsynced watcher.
 */
function fairCatchUp(
  host: WatchHost,
  hubOf: () => WatchHub,
  clock: Ports["clock"],
  fatal: (error: unknown) => void,
): CatchUpScheduler {
  const { scheduler } = host;
  const queued = new Set<WatchStream>();

  function runnable(stream: WatchStream): void {
    const [next] = stream.unsynced;
    if (next === undefined || queued.has(stream)) return;
    queued.add(stream);
    const key = fromBinaryString(next.group.interest.start);
    scheduler.catchUp(stream.owner ?? ownWatches, key, stream.unsynced.size, () => {
      queued.delete(stream);
      try {
        if (!host.stopping) step(hubOf(), stream);
      } catch (error) {
        fatal(error);
      }
    });
  }

  function step(hub: WatchHub, stream: WatchStream): void {
    if (!hub.isRunnable(stream)) return;
    const [sinceMs, bytes] = [clock.monotonicMs(), hub.caughtUpBytes];
    hub.work(scheduler.isContended ? contendedBudget : {}, stream);
    scheduler.didSlice(clock.monotonicMs() - sinceMs, hub.caughtUpBytes - bytes);
    if (hub.isRunnable(stream)) runnable(stream);
  }

  return {
    runnable,
    get liveResponsesMax() {
      return scheduler.liveResponsesMax;
    },
  };
}
