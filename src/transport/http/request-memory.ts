/** Holds the memory of a REST or console request, from before its body is read until its response is sent. */
import type { Call } from "../../api/call";
import type { Answer } from "../../api/http/answer";
import type { Reservation } from "../../api/memory-budget";
import { requestMemory } from "../../api/memory-needs";
import { waitIn } from "../../base/trace";
import type { PlainRequest } from "./plain-request";

/** A request that needs no more than this is limited only by the number of open requests. */
export const unreservedBytesMax = 16 * 1024;

/** The size of the body according to the headers. Infinity if they do not tell. */
export function announcedBodyBytes(request: PlainRequest): number {
  const isUnknown = (request.header("transfer-encoding") ?? request.header("content-encoding")) !== undefined;
  return isUnknown ? Infinity : Number(request.header("content-length") ?? 0);
}

/** Waits until `bytes` are reserved. Pass the reservation to {@link holdUntilSent}, also if the request fails. */
export function reserveMemory(
  request: PlainRequest,
  call: Pick<Call, "caller" | "trace">,
  bytes: number,
): Promise<Reservation> {
  const { remote, connection } = request;
  const holder = { caller: call.caller, remote, connection, bodyBytes: announcedBodyBytes(request) };
  if (requestMemory.admits(holder, bytes)) return Promise.resolve(requestMemory.take(holder, bytes));
  const reserved = requestMemory.reserve(holder, bytes, (listener) => request.onClose(listener));
  return waitIn("queue", call, reserved);
}

/** Call this when the handler has ended. Keeps what the response still needs, until the client has read it. */
export function holdUntilSent(
  memory: Reservation | undefined,
  request: PlainRequest,
  answer: Answer | undefined,
): void {
  if (memory === undefined) return;
  if (request.connection === undefined) return memory.release();
  const body = answer?.body;
  if (typeof body !== "function") memory.shrink(body?.length ?? 0);
  request.onClose(memory.release);
}
