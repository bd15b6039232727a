/** Passes the calls of `keelson migrate` to the real services of the simulated cluster. */
import { noAudit } from "../../../src/api/audit";
import { ownCall, PlainCall } from "../../../src/api/plain-call";
import { isRefusal } from "../../../src/base/errors";
import type { Rng } from "../../../src/base/rng";
import type { Clock } from "../../../src/base/ports";
import { MigrationService } from "../../../src/service/rpc/migration";
import type { StandbyTakeover } from "../../../src/service/standby/takeover";
import type { WatchRequest } from "../../../src/proto/gen/etcd/rpc_pb";
import type { KvModel } from "../../model/kv-model";
import type { SimulatedHost } from "../host";
import { loggedIn } from "../users";
import { connectionLost, type Handlers, type Server } from "./client";
import { watchModel } from "./source";

/** How soon a client notices that the process of its member has ended. */
const resetMs = 50;

export class TargetServer implements Server {
  readonly getsLateRequests = true;
  #connected: SimulatedHost | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly rng: Rng,
    private readonly serving: () => readonly SimulatedHost[],
    private readonly model: KvModel,
    private readonly takeoverOf?: (host: SimulatedHost) => StandbyTakeover,
  ) {}

  /** The watch checker compares the members' events with this model. */
  watch(request: WatchRequest) {
    return watchModel(this.model, request);
  }

  disconnect(): void {
    this.#connected = undefined;
  }

  serve(endpoint: string | undefined, work: (handlers: Handlers) => Promise<unknown>): Promise<unknown> {
    const serving = this.serving();
    const host =
      endpoint === undefined
        ? (this.#connected ??= serving[this.rng.below(Math.max(1, serving.length))])
        : serving.find(({ name }) => name === endpoint);
    if (host?.services === undefined) return Promise.reject(connectionLost());
    const { life } = host;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    let isAnswered = false;
    const checkConnection = (): void => {
      if (host.life !== life || host.state !== "up") reject(connectionLost());
      else if (!isAnswered) this.clock.after(resetMs, checkConnection);
    };
    checkConnection();
    host.enter(life, () => {
      void work(handlersOf(host, this.takeoverOf?.(host)))
        // The real client logs in again and repeats the call.
        .then(resolve, (error: unknown) =>
          reject(isRefusal(error, "authOldRevision") ? connectionLost() : error),
        )
        .then(() => (isAnswered = true));
    });
    return promise;
  }
}

function handlersOf(host: SimulatedHost, takeover: StandbyTakeover | undefined): Handlers {
  const member = host.member!;
  const { kv, lease, maintenance } = host.services!;
  return {
    moveIn: (request) =>
      new MigrationService(member, noAudit, false, takeover).moveIn(
        request,
        new PlainCall(loggedIn(member, "root")),
      ),
    range: (request) => kv.range(request, ownCall),
    leaseLeases: (request) => lease.leaseLeases(request, ownCall),
    alarm: (request) => maintenance.alarm(request, ownCall),
    status: () => maintenance.status(),
    hashKV: (request) => maintenance.hashKV(request, ownCall),
    userList: () => ({ users: member.state.auth.userNames() }),
    authStatus: () => ({ enabled: member.state.auth.enabled }),
  };
}
