/** Finds the endpoints of `--standby-of` that do not lead to a member of the source. */
import { hex16 } from "../../base/ids";
import type { Clock } from "../../base/ports";
import type { Member } from "../../proto/gen/etcd/rpc_pb";
import type { StandbySource } from "./source";

const retryMs = 60_000;

interface EndpointParts {
  readonly endpoints: readonly string[];
  readonly clock: Clock;
  connect(endpoint: string): Promise<StandbySource>;
}

/** An endpoint that no member advertises may be another name for one, or a load balancer. So it is asked who it is. */
export class EndpointCheck {
  /** The id of the member that has responded at each endpoint, or undefined if none has. */
  readonly #answers = new Map<string, string | undefined>();
  readonly #askedAtMs = new Map<string, number>();

  constructor(private readonly parts: EndpointParts) {}

  noteAnswer(endpoint: string, member: string): void {
    this.#answers.set(endpoint, member);
  }

  /** This does not wait, so an endpoint is returned only after it has been asked. */
  unknownAmong(members: readonly Member[]): string[] {
    const ids = new Set<string | undefined>(members.map(({ ID }) => hex16(ID)));
    const advertised = new Set(members.flatMap(({ clientURLs }) => clientURLs));
    const doubtful = this.parts.endpoints.filter(
      (endpoint) => !advertised.has(endpoint) && !ids.has(this.#answers.get(endpoint)),
    );
    const unknown = doubtful.filter((endpoint) => this.#answers.has(endpoint));
    for (const endpoint of doubtful) void this.#ask(endpoint);
    return unknown;
  }

  async #ask(endpoint: string): Promise<void> {
    const nowMs = this.parts.clock.monotonicMs();
    if (nowMs < (this.#askedAtMs.get(endpoint) ?? -Infinity) + retryMs) return;
    this.#askedAtMs.set(endpoint, nowMs);
    try {
      using source = await this.parts.connect(endpoint);
      this.noteAnswer(endpoint, (await source.status()).member);
    } catch {
      this.#answers.set(endpoint, undefined);
    }
  }
}
