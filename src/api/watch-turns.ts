/**
 * Lets the watch streams of gRPC and the gateway take turns with large responses. Otherwise hundreds of watchers that
 * resume together would fill the budget for unread responses at once, and be canceled although their clients read.
 */
import type { Holder } from "./memory-budget";
import { rpcEventMemory } from "./memory-needs";
import { StreamMemory } from "./stream-memory";

const largeResponseBytesMin = 256 * 1024;
/** A response that is unread for longer loses its turn, so that it delays nobody. It still counts as unread. */
const turnMsMax = 1_000;

export class WatchTurns {
  #memory: StreamMemory | undefined;
  #turns = 0;

  constructor(private readonly stream: Pick<Holder, "caller" | "remote"> & { drained(): Promise<void> }) {}

  /** Set while the stream waits for its turn. */
  get waiting(): Promise<void> | undefined {
    return this.#memory?.waiting;
  }

  /** If this returns true, the caller must send the response at once. */
  admits(bytes: number): boolean {
    if (bytes < largeResponseBytesMin && this.#memory?.isGranted !== true) return true;
    const { caller, remote } = this.stream;
    const memory = (this.#memory ??= new StreamMemory(rpcEventMemory, { caller, remote }));
    if (!memory.admits(bytes)) return false;
    memory.queued(bytes);
    void this.#endTurn(memory);
    return true;
  }

  async #endTurn(memory: StreamMemory): Promise<void> {
    this.#turns++;
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const timer = setTimeout(end, turnMsMax);
    // The response has been queued when this microtask runs.
    queueMicrotask(() => void this.stream.drained().then(end));
    await ended;
    clearTimeout(timer);
    memory.keepOnly(--this.#turns);
  }

  close(): void {
    this.#memory?.close();
  }
}
