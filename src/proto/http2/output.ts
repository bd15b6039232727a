/**
 * The output of one connection. Frames are collected in a buffer, which is written to the socket at the end
 * of the turn. A connection that has nothing to send has no buffer.
 */
import { frameBytesDefault, frameHeaderBytes, frameType, writeFrameHeader } from "./protocol";

export interface TurnEnded {
  /**
   * If true, this object's `turnEnded` runs after that of all objects without `last`. Outgoing peer connections set
   * `last`, so that responses to clients are written first.
   */
  readonly last?: boolean;
  turnEnded(): void;
}

/** What the output needs from a socket. */
export interface OutputSocket {
  /** Bytes that the kernel has not accepted yet. */
  readonly queuedBytes: number;
  /**
   * Writes the first `length` bytes, and copies those that it must queue. Returns false if the caller should wait until
   * the socket has drained.
   */
  write(bytes: Uint8Array, length: number): boolean;
  /** Half-closes the socket, and calls `done` when everything has been sent. */
  end(done: () => void): void;
  /** Calls `owner.turnEnded` once, later. All frames until then are written together. */
  atEndOfTurn(owner: TurnEnded): void;
}

const bufferBytes = 64 * 1024;
/** How many unused buffers are kept for reuse. */
const pooledMax = 64;
const pool: Buffer[] = [];
const none: Buffer = Buffer.alloc(0);

/** How many bytes one connection may buffer, and how many it may send per event-loop turn. */
const highWaterBytes = 256 * 1024;
/** Replaces `highWaterBytes` while the `OutputBudget` is used up, so that each connection buffers less. */
const highWaterBytesWhenShort = 16 * 1024;

/** Counts the bytes that wait in sockets for slow clients, over all connections. */
export class OutputBudget {
  inFlight = 0;
  constructor(readonly bytesMax: number) {}

  /** How much one connection may have in its buffer now. */
  highWaterBytes(): number {
    return this.inFlight < this.bytesMax ? highWaterBytes : highWaterBytesWhenShort;
  }
}

/** Buffers the outgoing frames of one connection. */
export class Output {
  buffer: Buffer = none;
  /** Where the next byte is written. */
  end = 0;
  /** Set while the socket's own buffer is full. */
  blocked = false;
  /** Bytes of DATA written in this turn. */
  turnBytes = 0;
  /** The stream id of the last DATA frame in the buffer, or 0. `data` uses it to append to that frame. */
  #dataId = 0;
  #dataAt = 0;
  #dataBytes = 0;
  #due = false;
  #handedOver = 0;
  #ended = false;

  constructor(
    readonly socket: OutputSocket,
    readonly budget: OutputBudget,
    readonly owner: TurnEnded,
  ) {}

  /** Whether another DATA frame may be written now. */
  hasSpace(): boolean {
    const highWater = this.budget.highWaterBytes();
    return this.end < highWater && this.turnBytes < highWater;
  }

  /** Schedules one call of `owner.turnEnded` at the end of this event-loop turn. */
  schedule(): void {
    if (this.#due) return;
    this.#due = true;
    this.socket.atEndOfTurn(this.owner);
  }

  /** Reserves space for this many bytes, which are sent at the end of the turn. */
  reserve(bytes: number): void {
    if (!this.#due) this.schedule();
    if (this.end + bytes > this.buffer.length) this.#grow(bytes);
  }

  /**
   * Writes the header of a frame and reserves space for its payload. The
   * caller writes the payload at `end` and advances `end`.
   */
  frame(payloadBytes: number, type: number, flags: number, id: number): void {
    this.reserve(frameHeaderBytes + payloadBytes);
    writeFrameHeader(this.buffer, this.end, payloadBytes, type, flags, id);
    this.end += frameHeaderBytes;
  }

  /**
   * Reserves space for DATA of a stream. The caller writes it at `end` and advances `end`. If the buffer ends
   * with a DATA frame of the same stream, that frame is extended.
   */
  data(id: number, payloadBytes: number): void {
    this.reserve(frameHeaderBytes + payloadBytes);
    const whole = this.#dataBytes + payloadBytes;
    if (
      this.#dataId === id &&
      this.#dataAt + frameHeaderBytes + this.#dataBytes === this.end &&
      whole <= frameBytesDefault
    ) {
      writeFrameHeader(this.buffer, this.#dataAt, whole, frameType.data, 0, id);
      this.#dataBytes = whole;
      return;
    }
    this.#dataId = id;
    this.#dataAt = this.end;
    this.#dataBytes = payloadBytes;
    writeFrameHeader(this.buffer, this.end, payloadBytes, frameType.data, 0, id);
    this.end += frameHeaderBytes;
  }

  append(bytes: Uint8Array): void {
    this.buffer.set(bytes, this.end);
    this.end += bytes.length;
  }

  /**
   * Appends `length` bytes from `offset`. After a `subarray`, the garbage collector would count the array's size twice,
   * so a large response would cause a full collection.
   */
  appendPart(bytes: Uint8Array, offset: number, length: number): void {
    Buffer.prototype.copy.call(bytes, this.buffer, this.end, offset, offset + length);
    this.end += length;
  }

  /** The owner has to call this at the end of each turn. */
  turnEnded(): void {
    this.#due = false;
    this.turnBytes = 0;
  }

  /** Writes the buffer to the socket, unless the socket is blocked. */
  flush(): void {
    if (this.end === 0 || this.blocked) return;
    this.#write();
    if (this.end === 0) this.#release();
  }

  /** Writes everything that is left and ends the connection. Calls `done` when all has been sent. */
  finish(done: () => void): void {
    if (this.#ended) return;
    if (this.end > 0) this.#write();
    this.#ended = true;
    this.socket.end(done);
  }

  /** Called when the socket has sent everything in its buffer. */
  drained(): void {
    this.blocked = false;
    this.budget.inFlight -= this.#handedOver;
    this.#handedOver = 0;
  }

  /** Called when the socket is closed. */
  close(): void {
    this.#ended = true;
    this.drained();
    this.blocked = true;
    this.end = 0;
    this.#release();
  }

  #write(): void {
    const socket = this.socket;
    const length = this.end;
    this.end = 0;
    this.#dataId = 0;
    if (this.#ended) return;
    const more = socket.write(this.buffer, length);
    const waiting = socket.queuedBytes;
    // The socket's buffer is full, so wait for "drain". Do not wait if all bytes were sent: "drain" may then not fire.
    if (waiting > 0 && !more) {
      this.blocked = true;
      this.budget.inFlight += waiting - this.#handedOver;
      this.#handedOver = waiting;
    }
  }

  #grow(bytes: number): void {
    this.flush();
    if (this.end + bytes <= this.buffer.length) return;
    if (this.end === 0 && bytes <= bufferBytes) {
      this.#release();
      this.buffer = pool.pop() ?? Buffer.allocUnsafeSlow(bufferBytes);
      return;
    }
    const grown = Buffer.allocUnsafeSlow(Math.max(2 * this.buffer.length, this.end + bytes));
    this.buffer.copy(grown, 0, 0, this.end);
    this.#release();
    this.buffer = grown;
  }

  #release(): void {
    if (this.buffer.length === bufferBytes && pool.length < pooledMax) pool.push(this.buffer);
    this.buffer = none;
  }
}
