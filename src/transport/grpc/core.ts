/** What all calls of a server share. */
import { LeaderWatch } from "../../api/leader-watch";
import { OutputBudget } from "../../proto/http2/output";
import { Deadlines } from "../../api/deadlines";
import { Gzip } from "./gzip";
import type { Settings } from "./options";

export class ServerCore {
  readonly deadlines = new Deadlines();
  readonly budget: OutputBudget;
  readonly gzip = new Gzip();
  /** When there is no leader, this ends the streams that were opened with the `hasleader` header. */
  readonly leaderWatch: LeaderWatch;
  /** Bytes of received requests that are incomplete or not handled yet, over all connections. */
  bufferedBytes = 0;
  stopping = false;

  constructor(
    readonly settings: Settings,
    /** Adds up the bytes of answers that clients have not read yet, over all connections. */
    readonly unreadAnswerBytes: () => number,
  ) {
    this.leaderWatch = new LeaderWatch(settings.admission.member);
    this.budget = new OutputBudget(settings.responseBytesInFlightMax);
  }
}
