/** Implements {@link Precompressor} with a Worker. The event loop never waits for it. */
import type { LogIndex } from "../../base/ids";
import type { Dictionary } from "../../base/compression/lz77";
import type { Precompressor } from "../../state/mvcc/precompressor";
import { writeValueField } from "../../state/mvcc/record";
import {
  type CompressionQueue,
  dataBytes,
  dictionarySlots,
  Field,
  newCompressionQueue,
  passedAt,
  State,
  submittedAt,
  taskAt,
  tasksMax,
} from "./compression-queue";

/** A larger value would take much of the queue's memory. */
const valueBytesMax = dataBytes / 16;
/** The tag and the length in front of a value. */
const fieldHeadBytesMax = 4;
/**
 * `take` searches at most this many offers. Some offered values are never stored, for example those in the branch of a
 * transaction that does not run.
 */
const skippedMax = 128;

interface Offer {
  readonly index: LogIndex;
  readonly value: Uint8Array;
  readonly dictionary: Dictionary;
}

/** The thread that drains the queue. */
interface Thread {
  wake(): void;
  stop(): void;
}

const noThread: Thread = { wake() {}, stop() {} };

/** If the Worker cannot start or fails, the queue fills up and the event loop compresses all values. */
function startWorker(queue: CompressionQueue): Thread {
  let worker: Worker | undefined;
  try {
    worker = new Worker(new URL("./compression-worker.ts", import.meta.url));
  } catch {
    return noThread;
  }
  for (const event of ["error", "close"]) worker.addEventListener(event, () => (worker = undefined));
  worker.unref();
  worker.postMessage(queue, []);
  return { wake: () => worker?.postMessage(null, []), stop: () => worker?.terminate() };
}

export class WorkerPrecompressor implements Precompressor {
  readonly #startThread: typeof startWorker;
  /** Both are created by the first offer, so a member under light load has neither. */
  #queue: CompressionQueue | undefined;
  #thread: Thread | undefined;
  #isWakeDue = false;
  /**
   * Indexed by task. An element is undefined if the task carries a dictionary, or if its value was taken or forgotten.
   */
  readonly #offers = Array.from({ length: tasksMax }, (): Offer | undefined => undefined);
  /**
   * Task counters. `#oldest` is the first task whose memory is still in use, `#first` is the first whose result can
   * still be taken, and `#next` is the next to be submitted.
   */
  #oldest = 0;
  #first = 0;
  #next = 0;
  /** Where the data of the last task ends. */
  #dataEnd = 0;
  readonly #slots: Dictionary[] = [];
  #nextSlot = 0;

  constructor(startThread = startWorker) {
    this.#startThread = startThread;
  }

  offer(index: LogIndex, value: Uint8Array, dictionary: Dictionary): void {
    if (value.length > valueBytesMax) return;
    const queue = (this.#queue ??= newCompressionQueue());
    const slot = this.#slotOf(queue, dictionary);
    const offset = slot === undefined ? undefined : this.#allocate(queue, fieldHeadBytesMax + value.length);
    if (slot === undefined || offset === undefined) return;
    this.#offers[this.#next & (tasksMax - 1)] = { index, value, dictionary };
    this.#submit(queue, State.queued, offset, writeValueField(queue.data, offset, value) - offset, slot);
  }

  forget(index: LogIndex): void {
    while (this.#first !== this.#next && (this.#offers[this.#first & (tasksMax - 1)]?.index ?? 0) <= index) {
      this.#dropFirst();
    }
  }

  take(value: Uint8Array, dictionary: Dictionary): Uint8Array | "incompressible" | undefined {
    const candidates = Math.min(skippedMax, (this.#next - this.#first) | 0);
    for (let skipped = 0; skipped < candidates; skipped++) {
      const offer = this.#offers[(this.#first + skipped) & (tasksMax - 1)];
      if (offer?.value.length !== value.length || Buffer.compare(offer.value, value) !== 0) continue;
      for (; skipped > 0; skipped--) this.#dropFirst();
      const at = taskAt(this.#first);
      const state = this.#dropFirst();
      if (offer.dictionary !== dictionary) return undefined;
      if (state !== State.compressed) return state === State.incompressible ? "incompressible" : undefined;
      const { numbers, data } = this.#queue!;
      const offset = numbers[at + Field.offset]!;
      return data.subarray(offset, offset + numbers[at + Field.length]!);
    }
    return undefined;
  }

  stop(): void {
    this.#thread?.stop();
    this.#thread = noThread;
  }

  /** Cancels the first task if the Worker has not begun it. Returns the state that it had. */
  #dropFirst(): number {
    const task = this.#first;
    this.#first = (task + 1) | 0;
    this.#offers[task & (tasksMax - 1)] = undefined;
    return Atomics.compareExchange(
      this.#queue!.numbers,
      taskAt(task) + Field.state,
      State.queued,
      State.canceled,
    );
  }

  /**
   * Returns the Worker's slot for the dictionary. If the Worker does not have the dictionary, it is queued first, so
   * that it arrives before the next task. Returns undefined if the queue is full.
   */
  #slotOf(queue: CompressionQueue, dictionary: Dictionary): number | undefined {
    const known = this.#slots.indexOf(dictionary);
    if (known >= 0) return known;
    const { words, length } = dictionary;
    const offset = this.#allocate(queue, length);
    if (offset === undefined) return undefined;
    const slot = this.#nextSlot;
    this.#nextSlot = (slot + 1) % dictionarySlots;
    this.#slots[slot] = dictionary;
    queue.data.set(new Uint8Array(words.buffer, words.byteOffset, length), offset);
    this.#submit(queue, State.dictionary, offset, length, slot);
    return slot;
  }

  /**
   * Allocates space for the next task in the ring buffer. A task's space is free once both threads are done with the
   * task.
   */
  #allocate({ numbers }: CompressionQueue, bytes: number): number | undefined {
    const passed = Atomics.load(numbers, passedAt);
    while (this.#oldest !== this.#first && this.#oldest !== passed) this.#oldest = (this.#oldest + 1) | 0;
    if (this.#oldest === this.#next) return 0;
    if (((this.#next - this.#oldest) | 0) === tasksMax) return undefined;
    const usedFrom = numbers[taskAt(this.#oldest) + Field.offset]!;
    const end = this.#dataEnd;
    // Allocation always leaves a gap before `usedFrom`, so `end < usedFrom` means that the used space has wrapped
    // around.
    if (end < usedFrom) return end + bytes < usedFrom ? end : undefined;
    if (end + bytes <= dataBytes) return end;
    return bytes < usedFrom ? 0 : undefined;
  }

  #submit(queue: CompressionQueue, state: number, offset: number, length: number, slot: number): void {
    const { numbers } = queue;
    const at = taskAt(this.#next);
    numbers[at + Field.state] = state;
    numbers[at + Field.offset] = offset;
    numbers[at + Field.length] = length;
    numbers[at + Field.slot] = slot;
    this.#dataEnd = offset + length;
    this.#next = (this.#next + 1) | 0;
    Atomics.store(numbers, submittedAt, this.#next);
    if (this.#isWakeDue) return;
    this.#isWakeDue = true;
    // One message serves all values of a batch.
    queueMicrotask(() => {
      this.#isWakeDue = false;
      (this.#thread ??= this.#startThread(queue)).wake();
    });
  }
}
