/**
 * A queue in shared memory that passes values to the compression Worker and returns the results. This file also has the
 * Worker's side of the queue.
 */
import { compress, Dictionary } from "../../base/compression/lz77";

/** A power of two, because the counters of tasks wrap around. */
export const tasksMax = 2_048;
export const dataBytes = 4 * 1024 ** 2;
/** How many dictionaries the Worker keeps. */
export const dictionarySlots = 32;

/**
 * The indexes of two counters in `numbers`: the tasks submitted, and the tasks that the Worker has finished or skipped.
 */
export const submittedAt = 0;
export const passedAt = 1;

/** The offsets of a task's fields. The Worker overwrites the task's data and `length` with the compressed result. */
export const Field = { state: 0, offset: 1, length: 2, slot: 3 } as const;
export const State = {
  dictionary: 0,
  queued: 1,
  running: 2,
  compressed: 3,
  incompressible: 4,
  canceled: 5,
} as const;

/** The index in `numbers` of a task's first field. */
export function taskAt(task: number): number {
  return 4 * (1 + (task & (tasksMax - 1)));
}

export interface CompressionQueue {
  readonly numbers: Int32Array;
  readonly data: Uint8Array;
}

export function newCompressionQueue(): CompressionQueue {
  return {
    numbers: new Int32Array(new SharedArrayBuffer(16 * (1 + tasksMax))),
    data: new Uint8Array(new SharedArrayBuffer(dataBytes)),
  };
}

/** Works on the submitted tasks until none is left. `dictionaries` are kept between calls, by slot. */
export function drain({ numbers, data }: CompressionQueue, dictionaries: Dictionary[]): void {
  for (let task = Atomics.load(numbers, passedAt); task !== Atomics.load(numbers, submittedAt);) {
    const at = taskAt(task);
    const offset = numbers[at + Field.offset]!;
    const bytes = data.subarray(offset, offset + numbers[at + Field.length]!);
    const slot = numbers[at + Field.slot]!;
    const state = Atomics.compareExchange(numbers, at + Field.state, State.queued, State.running);
    if (state === State.dictionary) dictionaries[slot] = new Dictionary(bytes);
    if (state === State.queued) {
      const result = compress(
        bytes,
        0,
        bytes.length,
        dictionaries[slot]!,
        bytes.length - (bytes.length >> 3),
      );
      if (result !== undefined) bytes.set(result);
      numbers[at + Field.length] = result?.length ?? 0;
      Atomics.store(
        numbers,
        at + Field.state,
        result === undefined ? State.incompressible : State.compressed,
      );
    }
    task = (task + 1) | 0;
    Atomics.store(numbers, passedAt, task);
  }
}
