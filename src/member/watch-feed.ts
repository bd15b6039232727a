/**
 * Creates the watch hub of a member. The hub sends events to watchers in slices, so that
 * other work can run in between.
 */
import { loneRangeBytesMax } from "../base/limits";
import { fragmentOverheadBytes } from "../watch/bounds";
import { WatchHub } from "../watch/hub";
import type { Headers } from "./headers";
import type { MemberOptions } from "./options";
import { TimedWatchHub } from "./timed-watch-hub";
import type { Ports } from "../ports";
import type { StateMachine } from "../state/state-machine";

/** What the watch hub needs from its member. */
interface WatchHost {
  readonly state: Pick<StateMachine, "history">;
  readonly headers: Pick<Headers, "bytes">;
  readonly options: Pick<MemberOptions, "requestBytesMax" | "watchProgressIntervalMs" | "observer">;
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
    watchersBytesMax: loneRangeBytesMax / 2,
    progressIntervalMs: member.options.watchProgressIntervalMs,
    jitter: () => rng.below(1_000_000) / 1_000_000,
  };
  const { observer } = member.options;
  const hub = observer === undefined ? new WatchHub(options) : new TimedWatchHub(options, clock, observer);
  return hub;
}
