/** What all calls of a server share. */
import type { Admission } from "../../api/admission";
import type { GrpcObserver } from "../../api/observer";
import type { RpcCore } from "../../api/rpc-call";
import { LeaderWatch } from "../../api/leader-watch";
import { ByteBudget } from "../../base/byte-budget";
import { grpcRequestBytesMax } from "../../base/limits";
import { OutputBudget } from "../../proto/http2/output";
import { Deadlines } from "../../api/deadlines";
import { Gzip } from "./gzip";
import type { Settings } from "./options";

/** A threshold for the unsent bytes in all sockets together. Above it, each connection may buffer much less output. */
const responseBytesInFlightMax = 64 * 1024 ** 2;

export class ServerCore implements RpcCore {
  readonly admission: Admission;
  readonly observer: GrpcObserver;
  readonly deadlines = new Deadlines();
  readonly budget = new OutputBudget(responseBytesInFlightMax);
  readonly gzip = new Gzip();
  readonly leaderWatch: LeaderWatch;
  readonly requests = new ByteBudget(grpcRequestBytesMax);
  readonly responses: ByteBudget;
  stopping = false;

  constructor(readonly settings: Settings) {
    this.admission = settings.admission;
    this.observer = settings.observer;
    this.responses = settings.responses;
    this.leaderWatch = new LeaderWatch(settings.admission.member);
  }
}
