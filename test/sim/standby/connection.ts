/** One client's connection to the standby's source. */
import { GrpcCode, refusals, refuse, StoreError } from "../../../src/base/errors";
import type { WatchRequest } from "../../../src/proto/gen/etcd/rpc_pb";
import { connectionLost, type Handlers, type Server } from "../migration/client";
import { claim } from "../violation";
import type { EventfulSource } from "./source";

export class SourceConnection implements Server {
  readonly getsLateRequests = false;

  constructor(protected readonly source: EventfulSource) {}

  async serve(
    endpoint: string | undefined,
    work: (handlers: Handlers) => Promise<unknown>,
  ): Promise<unknown> {
    const { source } = this;
    const { store } = source.current;
    if (source.isDown) throw connectionLost();
    if (source.has("rejected logins") && store.auth.enabled) throw refuse("authFailed");
    return store.serve(endpoint, (handlers) =>
      work(source.isEtcd34 ? { ...handlers, authStatus: unimplemented } : handlers),
    );
  }

  *watch(request: WatchRequest) {
    const { source } = this;
    const { resets, stalls } = source;
    // For a unary call, the real client renews an expired token itself.
    if (source.has("expired tokens")) yield { canceled: true, cancelReason: refusals.invalidAuthToken.text };
    // etcd confirms a watch first, and sends past events later.
    if (!source.isDown) yield { created: true };
    const responses = source.current.store.watch(request);
    while (!source.isDown && source.resets === resets) {
      const { done, value } = source.stalls === stalls ? responses.next() : { done: false, value: {} };
      if (done) return;
      yield value;
    }
    throw connectionLost();
  }
}

function unimplemented(): never {
  throw new StoreError(GrpcCode.unimplemented, "unknown method");
}

const readsAndLogins =
  /^(authenticate|authStatus|leaseLeases|leaseTimeToLive|memberList|moveIn|range|status|(role|user)(Get|List))$/;

/** The connection of one session of the engine. It fails the run if the source receives anything but reads and logins. */
export class EngineConnection extends SourceConnection {
  #resetsAtWatch: number | undefined;

  override async serve(
    endpoint: string | undefined,
    work: (handlers: Handlers) => Promise<unknown>,
  ): Promise<unknown> {
    // A real watch fails before a call uses a new connection. A simulated one fails only when it is next polled.
    if ((this.#resetsAtWatch ?? Infinity) < this.source.resets) throw connectionLost();
    const get = (handlers: Handlers, name: keyof Handlers) => {
      claim(readsAndLogins.test(name), `standby: the source receives ${name}`);
      return handlers[name];
    };
    const others: Handlers = {
      memberList: () => ({}),
      moveIn({ source, standby }) {
        claim(source === 0n && standby === undefined, "standby: the source receives a step of a migration");
        return unimplemented();
      },
    };
    return super.serve(endpoint, (handlers) => work(new Proxy({ ...handlers, ...others }, { get })));
  }

  override watch(request: WatchRequest) {
    this.#resetsAtWatch = this.source.resets;
    return super.watch(request);
  }
}
