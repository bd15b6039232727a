/** Holds the appends to one member while their entries are being compressed, and passes them on in order. */
import { type EntryCompressor, payloadBytes, type Run } from "../../base/compression/entry-compressor";
import type { Append } from "./codec";
import type { Lane } from "./lane";
import { compressedAppendBytesMax, compressingAppendsMax } from "./limits";

type Outlet = Pick<Lane, "send" | "open">;

export class CompressingQueue {
  readonly #waiting: { readonly append: Append; readonly runs: readonly Run[] | undefined }[] = [];

  constructor(
    private readonly lane: Outlet,
    private readonly compressor: Pick<EntryCompressor, "runsOf"> | undefined,
  ) {}

  /** Returns false if the message was dropped. */
  send(append: Append): boolean {
    const mayCompress = this.lane.open && payloadBytes(append.entries) <= compressedAppendBytesMax;
    const runs = mayCompress ? this.compressor?.runsOf(append.entries) : undefined;
    if (runs === undefined && this.#waiting.length === 0) return this.lane.send(append);
    if (this.#waiting.push({ append, runs }) === 1) this.#passOn();
    else if (this.#waiting.length > compressingAppendsMax) this.#passOnFirst();
    return true;
  }

  #passOn(): void {
    while (this.#waiting.length > 0) {
      const busy = this.#waiting[0]!.runs?.find((run) => run.busy !== undefined)?.busy;
      if (busy !== undefined) return void busy.then(() => this.#passOn());
      this.#passOnFirst();
    }
  }

  /** Sends the oldest waiting append. Runs whose compression has not finished are sent uncompressed. */
  #passOnFirst(): void {
    const { append, runs } = this.#waiting.shift()!;
    this.lane.send(append, runs);
  }
}
