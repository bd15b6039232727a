/**
 * Limits how many lists and exports are streamed at the same time. Each holds a few chunks of keys and their JSON in
 * memory, for as long as its client takes to read them.
 */
import type { Call } from "../../api/call";
import { Gate } from "../../api/gate";
import { refuse } from "../../base/errors";
import { unreadRangeBytesMax, waitingRangesMax } from "../../base/limits";
import type { Answer, BodyWriter } from "../../api/http/answer";

/** About what one list holds if its values have the default maximum size. */
const listBytes = 32 * 1024 ** 2;

export class ListSlots {
  readonly #gate: Gate;

  constructor(
    slots = Math.max(4, Math.floor(unreadRangeBytesMax / listBytes)),
    /** While other lists wait, a client that reads nothing for this long is disconnected. */
    readonly stalledMs = 10_000,
  ) {
    this.#gate = new Gate(slots, waitingRangesMax);
  }

  /**
   * Calls `prepare` when a slot is free. `exchange` must be canceled when the response is complete or the client has
   * disconnected. That frees the slot, even if the body was never asked for.
   */
  answer<Prepared extends Answer>(
    exchange: Pick<Call, "canceled" | "onCancel">,
    prepare: () => Promise<Prepared>,
  ): Promise<Prepared> {
    return new Promise((resolve, reject) => {
      const hold = async (): Promise<void> => {
        const answer = await prepare();
        const { body } = answer;
        if (typeof body !== "function") return resolve(answer);
        await new Promise<void>((release) => {
          exchange.onCancel(release);
          resolve({
            ...answer,
            body: (writer: BodyWriter) => body(this.#supervised(writer)).finally(release),
          });
        });
      };
      this.#gate.pass(hold, exchange).catch(reject);
    });
  }

  #supervised(writer: BodyWriter): BodyWriter {
    return {
      write: (piece) => writer.write(piece),
      drained: () => {
        const { promise, resolve, reject } = Promise.withResolvers<void>();
        const timer = setInterval(() => {
          if (this.#gate.waiting > 0) reject(refuse("overloaded"));
        }, this.stalledMs);
        writer.drained().then(resolve, reject);
        return promise.finally(() => clearInterval(timer));
      },
      get over() {
        return writer.over;
      },
    };
  }
}

/** REST and the console share the slots, as they share the memory of the process. */
export const listSlots = new ListSlots();
