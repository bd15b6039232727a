/** What all calls of a server share. */
import type { Admission } from "../../api/admission";
import type { GrpcObserver } from "../../api/observer";
import type { RpcCore } from "../../api/rpc-call";
import { LeaderWatch } from "../../api/leader-watch";
import { OutputBudget } from "../../proto/http2/output";
import { Deadlines } from "../../api/deadlines";
import { Gzip } from "./gzip";
import type { Settings } from "./options";

export class ServerCore implements RpcCore {
  readonly admission: Admission;
  readonly observer: GrpcObserver;
  readonly deadlines = new Deadlines();
  readonly budget: OutputBudget;
  readonly gzip = new Gzip();
  readonly leaderWatch: LeaderWatch;
  bufferedBytes = 0;
  readonly bufferedBytesMax: number;
  stopping = false;

  constructor(
    readonly settings: Settings,
    /** Adds up the bytes of answers that clients have not read yet, over all connections. */
    readonly unreadAnswerBytes: () => number,
  ) {
    this.admission = settings.admission;
    this.observer = settings.observer;
    this.bufferedBytesMax = settings.bufferedBytesMax;
    this.leaderWatch = new LeaderWatch(settings.admission.member);
    this.budget = new OutputBudget(settings.responseBytesInFlightMax);
  }
}
