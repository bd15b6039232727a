/** Builds the hub's responses, passes them to their streams, and counts the events in them. */
import type { Revision } from "../base/ids";
import { EncodedMessage } from "../proto/encoded-message";
import { joinedBytesMax, joinedEventBytesMax } from "./bounds";
import type { Revisions } from "./revisions";
import type { PendingEvent, Watcher, WatchStream } from "./stream";
import { type ControlFields, controlResponse, fragmentField, headerField, responsePrefix } from "./wire";

/**
 * The watch id in responses that belong to no watcher: stream-wide progress notifications and refused create
 * requests.
 */
export const noWatcher = -1n;

export class Responder {
  readonly #revisions: Pick<Revisions, "current" | "compacted">;
  readonly #header: (revision: Revision) => Uint8Array;
  readonly #fragmentBytes: number;
  #eventsSent = 0;

  constructor(
    revisions: Pick<Revisions, "current" | "compacted">,
    header: (revision: Revision) => Uint8Array,
    fragmentBytes: number,
  ) {
    this.#revisions = revisions;
    this.#header = header;
    this.#fragmentBytes = fragmentBytes;
  }

  get eventsSent(): number {
    return this.#eventsSent;
  }

  /** Returns the encoded `header` field for a response with events. */
  headerAt(revision: Revision): Uint8Array {
    return headerField(this.#header(revision));
  }

  /** Whether events of this size reach the limit of a watcher that asked for fragments. */
  needsFragments(watcher: Watcher, bytes: number): boolean {
    return watcher.fragment && bytes >= this.#fragmentBytes;
  }

  /** Sends a response without events, at the current revision. */
  answer(stream: WatchStream, watchId: bigint, about: ControlFields): void {
    stream.send(new EncodedMessage([controlResponse(this.#header(this.#revisions.current), watchId, about)]));
  }

  /** Tells the client that a watcher was canceled by a compaction. The header has no revision, as in etcd. */
  sendCompacted(stream: WatchStream, watchId: bigint): void {
    const compactRevision = this.#revisions.compacted;
    stream.send(
      new EncodedMessage([controlResponse(this.#header(0), watchId, { canceled: true, compactRevision })]),
    );
  }

  /** Sends a finished response, which other watchers with the same id may get too (W29). */
  sendShared(watcher: Watcher, message: EncodedMessage, eventCount: number): void {
    watcher.quiet = false;
    this.#eventsSent += eventCount;
    watcher.stream.send(message);
  }

  /** Sends events to a watcher in one response. If the watcher asked for fragments, a large response is split. */
  sendEvents(watcher: Watcher, header: Uint8Array, events: readonly PendingEvent[]): void {
    watcher.quiet = false;
    this.#eventsSent += events.length;
    const prefix = responsePrefix(header, watcher.idField);
    if (watcher.fragment && events.length > 1) {
      const pieces = fragmentsOf(events, this.#fragmentBytes - prefix.length - fragmentField.length);
      for (let index = 0; index < pieces.length - 1; index++) {
        watcher.stream.send(new EncodedMessage([prefix, fragmentField, ...pieces[index]!]));
      }
      watcher.stream.send(new EncodedMessage([prefix, ...pieces[pieces.length - 1]!]));
      return;
    }
    watcher.stream.send(new EncodedMessage([prefix, ...payloadOf(events, false).chunks]));
  }
}

export function bytesIn(events: readonly PendingEvent[]): number {
  return events.reduce((sum, { bytes }) => sum + bytes.length, 0);
}

/** Returns the bytes of the events. `join` concatenates them into one chunk, for use in several responses. */
export function payloadOf(
  events: readonly PendingEvent[],
  join: boolean,
): { readonly chunks: readonly Uint8Array[]; readonly bytes: number } {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for (const event of events) {
    chunks.push(event.bytes);
    bytes += event.bytes.length;
  }
  const joins =
    join && chunks.length > 1 && bytes <= Math.min(joinedBytesMax, chunks.length * joinedEventBytesMax);
  return {
    chunks: joins ? [Buffer.concat(chunks)] : chunks,
    bytes,
  };
}

/** Splits events into fragments smaller than `bytesMax`. An event that is too large gets a fragment of its own. */
function fragmentsOf(events: readonly PendingEvent[], bytesMax: number): Uint8Array[][] {
  const pieces: Uint8Array[][] = [];
  let piece: Uint8Array[] = [];
  let bytes = 0;
  for (const event of events) {
    if (piece.length > 0 && bytes + event.bytes.length >= bytesMax) {
      pieces.push(piece);
      piece = [];
      bytes = 0;
    }
    piece.push(event.bytes);
    bytes += event.bytes.length;
  }
  pieces.push(piece);
  return pieces;
}
