/**
 * Limits the number of open connections. If the process ran out of file descriptors, it could not open files
 * either. So some descriptors are reserved for files, for other members and for monitoring.
 */
import { assert } from "../base/assert";

/** Descriptors that client connections never use. etcd reserves the same number. */
const reservedMax = 150;
/** Reserved descriptors for connections of other members, and for health probes and metrics. */
export const reservedFor = { peers: 64, metrics: 32 } as const;
/** A connection without a call for this long may be closed to admit a new one. */
const idleMs = 60_000;
/** If no idle connection is found, the next search starts at least this much later. */
const searchPauseMs = 1_000;

/** A listening port. All ports share one connection limit. */
export interface LimitedPort {
  /** How many connections are open. */
  readonly connections: number;
  /** How many connections this port may have even when the shared limit is reached. */
  readonly reserved: number;
  /** Closes one connection that has had no call for at least `idleMs`. Returns false if there is no such connection. */
  closeIdle(idleMs: number): boolean;
}

/** Shares the limit of connections among all ports. */
export class ConnectionLimit {
  readonly connectionsMax: number;
  readonly #reservedShare: number;
  readonly #ports = new Set<LimitedPort>();
  #taken = 0;
  #nextSearchMs = 0;

  /** `openFilesMax` is the process's file descriptor limit. At most half of the descriptors are reserved. */
  constructor(openFilesMax: number) {
    const reserved = Math.min(reservedMax, Math.floor(openFilesMax / 2));
    this.#reservedShare = reserved / reservedMax;
    this.connectionsMax = openFilesMax - reserved;
  }

  open(port: LimitedPort): void {
    this.#ports.add(port);
  }

  close(port: LimitedPort): void {
    this.#ports.delete(port);
  }

  /**
   * Admits a new connection on `port`. At the limit, tries to close an idle connection first. Returns false if
   * the new connection must be refused. The caller must call `leave` when an admitted connection closes.
   */
  enter(port: LimitedPort): boolean {
    const free = this.#taken < this.connectionsMax || port.connections < port.reserved * this.#reservedShare;
    if (!free && !this.#closeOneIdle()) return false;
    this.#taken++;
    return true;
  }

  leave(): void {
    this.#taken--;
  }

  #closeOneIdle(): boolean {
    const nowMs = performance.now();
    if (nowMs < this.#nextSearchMs) return false;
    for (const port of this.#ports) if (port.closeIdle(idleMs)) return true;
    this.#nextSearchMs = nowMs + searchPauseMs;
    return false;
  }
}

/** This process's limit of open files. Infinity when the system has no limit. */
export function openFilesMax(): number {
  const report = process.report.getReport() as { userLimits?: { open_files?: { soft?: unknown } } };
  const soft = report.userLimits?.open_files?.soft;
  // Without this check, a runtime that reports the limit differently would turn off the limit of connections.
  assert(typeof soft === "number" || soft === "unlimited", "the runtime reports the limit of open files");
  return typeof soft === "number" ? soft : Infinity;
}

let processLimit: ConnectionLimit | undefined;

/** The process-wide `ConnectionLimit`. All ports use it, because they share the limit of file descriptors. */
export function processConnectionLimit(): ConnectionLimit {
  return (processLimit ??= new ConnectionLimit(openFilesMax()));
}
