/** How much memory the requests of REST and the console reserve, and the budgets that they reserve it from. */
import {
  eventMemoryBytesMax,
  requestMemoryBytesMax,
  requestWaitSecondsMax,
  requestQueueBytesMax,
} from "../base/limits";
import { MemoryBudget } from "./memory-budget";

export const mediumRequestBytes = 1024 ** 2;
export const largeRequestBytes = 16 * 1024 ** 2;
const bulkRequestBytes = 128 * 1024 ** 2;

const bytesBySize = {
  /** The result has a fixed size of a few kilobytes. */
  small: 0,
  /** The result grows with the configuration, such as the number of members or jobs. Diagnosis belongs here: without a
   * quorum, the queue of large requests is full of lists that wait for a leader. */
  medium: mediumRequestBytes,
  /** The request holds a few of the largest values, a page of a list, or the current part of a stream. */
  large: largeRequestBytes,
  /** The request or its job holds something for each key or revision that it covers. */
  bulk: bulkRequestBytes,
} as const;

/** The most memory that a request holds at a time: one of the named sizes, or a number of bytes. */
export type MemorySize = keyof typeof bytesBySize | number;

/** The `memory` field of an operation, page or action. A function is called before the body is read. */
export type MemoryNeed<Input> = MemorySize | ((input: Input) => MemorySize);

/** A body is copied while it is received, decoded and written to the log. Parsing JSON or a form makes more copies. */
export const rawBodyFactor = 4;
export const parsedBodyFactor = 8;

export function bytesNeeded<Input>(need: MemoryNeed<Input>, input: Input): number {
  const size = typeof need === "function" ? need(input) : need;
  return typeof size === "number" ? size : bytesBySize[size];
}

/** All members in one process share the budgets, as they share its memory. */
export const requestMemory = new MemoryBudget(requestMemoryBytesMax, {
  queueBytesMax: requestQueueBytesMax,
  waitSecondsMax: requestWaitSecondsMax,
});

/**
 * For the events that REST watches are sending. It is a budget of its own, so that watchers do not wait for a long
 * job. They wait without a time limit, because an open stream cannot be refused.
 */
export const eventMemory = new MemoryBudget(eventMemoryBytesMax);

/** The same for the large responses of gRPC and gateway watches, which must not wait for REST's slow clients. */
export const rpcEventMemory = new MemoryBudget(eventMemoryBytesMax);
