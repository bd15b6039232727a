/**
 * Memory that requests reserve before they use it. A request that does not fit waits, and waiting clients take turns.
 * `README.md` in this folder explains the rules.
 */
import { ByteBudget, clientOf } from "../base/byte-budget";
import { ChurnMap } from "../base/churn-map";
import { refuse } from "../base/errors";
import type { Caller } from "./caller";
import { Problem } from "./http/problem";

/** The upper ends of the size classes, except the last. Each class has its own queues. */
const classBytes = [1024 ** 2, 16 * 1024 ** 2];
/** A client that holds memory is slow if it sends and receives less than this. */
const clientBytesPerSecondMin = 32 * 1024;
/** How long a client may be slow while others wait. The shorter time applies if the waiting requests could fill the budget. */
const slowSecondsMax = 10;
const crowdedSlowSecondsMax = 3;

/**
 * Slow clients may keep this share of the budget, and the largest request gets the rest. The kernel's buffers can hide the
 * progress of a steady download for many seconds, so a client that seems slow is disconnected only above this share.
 */
const slowShare = 0.25;
/** A waiting request holds its connection, and one read from its socket if it has a body. */
const connectionBytes = 64 * 1024;
const socketReadBytesMax = 512 * 1024;
/** A client with fewer waiting requests of one size class may add one even if the queues are full. */
const lightQueueLength = 8;

/** The state of a client's connection that is needed to detect a slow client. */
export interface ClientConnection {
  /** Whether the request cannot continue until the client sends or reads more. */
  readonly waitsForClient: boolean;
  /** The bytes that were received and sent so far. */
  readonly transferredBytes: number;
  close(): void;
}

/** The owner of a reservation. */
export interface Holder {
  readonly caller: Caller;
  readonly remote?: string | undefined;
  readonly connection?: ClientConnection | undefined;
  /** The size of a body that has not been read yet. */
  readonly bodyBytes?: number;
}

export interface Reservation extends Disposable {
  /** Reduces the reservation to `bytes`, if it is larger. */
  shrink(bytes: number): void;
  /** May be called more than once. */
  release(): void;
  /** Moves the memory to a new reservation, which can outlive the request and its connection. */
  transfer(): Reservation;
}

interface Waiter {
  readonly holder: Holder;
  readonly bytes: number;
  waitedSeconds: number;
  resolve(reservation: Reservation): void;
  reject(error: Error): void;
}

interface Progress {
  readonly connection: ClientConnection;
  heldBytes(): number;
  transferredBytes: number;
  slowSeconds: number;
}

interface QueueLimits {
  /** The memory that the waiting requests may hold. */
  readonly queueBytesMax: number;
  readonly waitSecondsMax: number;
}

/** Each client has a queue and a share of the reserve for each size class. */
function accountOf({ caller, remote }: Holder, bytes: number): string {
  return classBytes.findIndex((bytesMax) => bytes <= bytesMax) + clientOf(caller.user, remote);
}

function queueBytesOf({ bodyBytes = 0 }: Holder): number {
  return connectionBytes + Math.min(bodyBytes, socketReadBytesMax);
}

function exhausted(): Problem {
  return new Problem("too-many-requests", "Other requests or jobs are using the member's memory.", {
    fix: "Retry later, send fewer large requests at a time, cancel a job, or raise the member's memory limit.",
  });
}

export class MemoryBudget {
  readonly #reserved: ByteBudget;
  /** The waiting requests of each client and size class. The first queue is served next. */
  readonly #queues = new Map<string, Set<Waiter>>();
  /** The reservations that have a connection, and so can be held by a slow client. */
  readonly #supervised = new ChurnMap<Reservation, Progress>();
  /** The memory that the waiting requests use now, and the memory that they want to reserve. */
  #queueBytes = 0;
  #demandBytes = 0;
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(
    capacityBytes: number,
    private readonly limits: QueueLimits = { queueBytesMax: Infinity, waitSecondsMax: Infinity },
  ) {
    this.#reserved = new ByteBudget(capacityBytes);
  }

  get reservedBytes(): number {
    return this.#reserved.total;
  }

  /** Whether `bytes` can be reserved without waiting. */
  admits(holder: Holder, bytes: number): boolean {
    if (this.#queues.size === 0 && this.#reserved.fits(this.#counted(bytes))) return true;
    const account = accountOf(holder, bytes);
    return !this.#queues.has(account) && this.#reserved.fitsReserve(account, this.#counted(bytes));
  }

  /** Reserves `bytes` at once, even if they do not fit. Ask {@link admits} first, unless they are already in use. */
  take(holder: Holder, bytes: number): Reservation {
    const account = accountOf(holder, bytes);
    this.#reserved.add(account, this.#counted(bytes));
    return this.#reservation(account, this.#counted(bytes), holder.connection);
  }

  /**
   * Resolves when `bytes` are reserved. Rejects with status 429 if too many requests wait or the wait is too long.
   * `onCancel` registers a listener that ends the wait.
   */
  reserve(holder: Holder, bytes: number, onCancel: (listener: () => void) => void): Promise<Reservation> {
    if (this.admits(holder, bytes)) return Promise.resolve(this.take(holder, bytes));
    const account = accountOf(holder, bytes);
    const queue = this.#queues.get(account) ?? new Set();
    if (!this.#mayWait(queue)) return Promise.reject(exhausted());
    const { promise, resolve, reject } = Promise.withResolvers<Reservation>();
    const waiter: Waiter = { holder, bytes, waitedSeconds: 0, resolve, reject };
    this.#queues.set(account, queue.add(waiter));
    this.#queueBytes += queueBytesOf(holder);
    this.#demandBytes += this.#counted(bytes);
    this.#timer ??= setInterval(() => this.#everySecond(), 1_000).unref();
    onCancel(() => this.#refuse(waiter, refuse("canceled")));
    return promise;
  }

  /** The largest requests run one at a time, and leave a quarter of the budget to the others. */
  #counted(bytes: number): number {
    return Math.ceil(Math.min(bytes, (1 - slowShare) * this.#reserved.capacity));
  }

  /** One client may fill the queues, but others can then still enter them. */
  #mayWait(own: ReadonlySet<Waiter>): boolean {
    return this.#queueBytes < (own.size < lightQueueLength ? 2 : 1) * this.limits.queueBytesMax;
  }

  #reservation(account: string, bytes: number, connection: ClientConnection | undefined): Reservation {
    let heldBytes = bytes;
    const reservation: Reservation = {
      shrink: (keptBytes) => {
        if (keptBytes >= heldBytes) return;
        this.#reserved.add(account, Math.ceil(keptBytes) - heldBytes);
        heldBytes = Math.ceil(keptBytes);
        if (heldBytes === 0) this.#supervised.delete(reservation);
        this.#serveQueues();
      },
      release: () => reservation.shrink(0),
      [Symbol.dispose]: () => reservation.shrink(0),
      transfer: () => {
        const successor = this.#reservation(account, heldBytes, undefined);
        heldBytes = 0;
        this.#supervised.delete(reservation);
        return successor;
      },
    };
    if (connection !== undefined && bytes > 0)
      this.#supervised.set(reservation, {
        connection,
        heldBytes: () => heldBytes,
        transferredBytes: 0,
        slowSeconds: 0,
      });
    return reservation;
  }

  /** A queue moves to the end when it is served, so this loop visits it again after the others. */
  #serveQueues(): void {
    // Free memory is saved for the first request that does not fit. Otherwise smaller ones could starve it.
    let isSaving = false;
    for (const [account, queue] of this.#queues) {
      const waiter = queue.values().next().value!;
      const bytes = this.#counted(waiter.bytes);
      if ((!isSaving && this.#reserved.fits(bytes)) || this.#reserved.fitsReserve(account, bytes)) {
        this.#dequeue(waiter);
        if (this.#queues.delete(account)) this.#queues.set(account, queue);
        waiter.resolve(this.take(waiter.holder, waiter.bytes));
      } else isSaving = true;
    }
  }

  /** Returns false if the waiter was not waiting any more. */
  #dequeue(waiter: Waiter): boolean {
    const account = accountOf(waiter.holder, waiter.bytes);
    const queue = this.#queues.get(account);
    if (queue?.delete(waiter) !== true) return false;
    if (queue.size === 0) this.#queues.delete(account);
    this.#queueBytes -= queueBytesOf(waiter.holder);
    this.#demandBytes -= this.#counted(waiter.bytes);
    if (this.#queues.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
    return true;
  }

  #refuse(waiter: Waiter, error: Error): void {
    if (!this.#dequeue(waiter)) return;
    waiter.reject(error);
    this.#serveQueues();
  }

  #everySecond(): void {
    this.#disconnectSlowClients();
    for (const waiter of [...this.#queues.values()].flatMap((queue) => [...queue]))
      if (++waiter.waitedSeconds >= this.limits.waitSecondsMax) this.#refuse(waiter, exhausted());
  }

  #disconnectSlowClients(): void {
    const secondsMax = this.#demandBytes > this.#reserved.capacity ? crowdedSlowSecondsMax : slowSecondsMax;
    const slow: Progress[] = [];
    for (const progress of this.#supervised.values()) {
      const { waitsForClient, transferredBytes } = progress.connection;
      const isSlow = waitsForClient && transferredBytes - progress.transferredBytes < clientBytesPerSecondMin;
      progress.transferredBytes = transferredBytes;
      progress.slowSeconds = isSlow ? progress.slowSeconds + 1 : 0;
      if (isSlow) slow.push(progress);
    }
    // The clients that made progress most recently keep their connections.
    let keptBytes = 0;
    for (const { connection, heldBytes, slowSeconds } of slow.sort((a, b) => a.slowSeconds - b.slowSeconds)) {
      if (slowSeconds < secondsMax) continue;
      keptBytes += heldBytes();
      if (keptBytes > slowShare * this.#reserved.capacity) connection.close();
    }
  }
}
