/**
 * A network in user space: members and clients reach each other through TCP forwarders whose every direction can be
 * blocked, slowed, delayed or reset. A blocked direction behaves as a cable that was pulled: connections stay open,
 * new ones get through to nobody, and what was sent waits until the block ends or the connection is given up.
 */
import { connect, createServer, type AddressInfo, type Server as TcpServer, type Socket } from "node:net";
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/** Bytes that one direction of one connection may hold back before its sender has to wait. */
const heldBytesMax = 1024 ** 2;
/** One read may return a megabyte. Delivered at once, that would make a slow link look silent until then. */
const pieceBytes = 64 * 1024;

/** What happens to everything that one side sends to another. */
class Link {
  blocked = false;
  delayMs = 0;
  bytesPerSecond = Infinity;
  readonly pumps = new Set<Pump>();

  constructor(
    readonly from: string,
    readonly to: string,
  ) {}

  changed(): void {
    for (const pump of this.pumps) pump.run();
  }

  get plain(): boolean {
    return !this.blocked && this.delayMs === 0 && this.bytesPerSecond === Infinity;
  }
}

/** One direction of one connection. */
class Pump {
  readonly #held: { readonly bytes: Buffer; readonly dueAt: number }[] = [];
  #heldBytes = 0;
  #freeAt = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #ended = false;
  /** Something was held back by a block. */
  wasBlocked = false;

  constructor(
    readonly link: Link,
    readonly source: Socket,
    readonly target: Socket,
  ) {
    link.pumps.add(this);
    source.on("data", (bytes: Buffer) => this.#take(bytes));
    source.on("end", () => {
      this.#ended = true;
      this.run();
    });
    target.on("drain", () => this.run());
  }

  #take(bytes: Buffer): void {
    if (this.link.plain && this.#held.length === 0) {
      if (!this.target.write(bytes)) this.source.pause();
      return;
    }
    const now = performance.now();
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      const piece = bytes.subarray(at, at + pieceBytes);
      const transferMs = (piece.length / this.link.bytesPerSecond) * 1000;
      this.#freeAt = Math.max(now, this.#freeAt) + transferMs;
      this.#held.push({ bytes: piece, dueAt: this.#freeAt + this.link.delayMs });
    }
    this.#heldBytes += bytes.length;
    if (this.#heldBytes > heldBytesMax) this.source.pause();
    this.run();
  }

  /** Sends on what is due. */
  run(): void {
    clearTimeout(this.#timer);
    if (this.target.destroyed) return;
    if (this.link.blocked) {
      if (this.#held.length > 0) this.wasBlocked = true;
      return;
    }
    // The end of a slowdown also releases what it has delayed.
    if (this.link.plain) this.#freeAt = 0;
    const now = this.link.plain ? Infinity : performance.now();
    let clear = !this.target.writableNeedDrain;
    while (clear && this.#held.length > 0 && this.#held[0]!.dueAt <= now) {
      const { bytes } = this.#held.shift()!;
      this.#heldBytes -= bytes.length;
      clear = this.target.write(bytes);
    }
    const [next] = this.#held;
    if (next !== undefined) {
      if (clear) this.#timer = setTimeout(() => this.run(), Math.max(1, next.dueAt - now));
    } else if (this.#ended) this.target.end();
    if (clear && this.#heldBytes <= heldBytesMax && !this.#ended) this.source.resume();
  }

  close(): void {
    clearTimeout(this.#timer);
    this.link.pumps.delete(this);
  }
}

/** Every process of a tree, parents first, from the kernel. */
export function processTree(pid: number): number[] {
  try {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").trim();
    return [
      pid,
      ...children
        .split(" ")
        .filter(Boolean)
        .flatMap((child) => processTree(Number(child))),
    ];
  } catch {
    return [];
  }
}

/**
 * Reading the kernel's table takes 100 ms on a busy machine. With one read for each connection, a cluster's first
 * connections would time out and be dialled again faster than they are looked up.
 */
let socketTable = { lines: [] as string[], readAtMs: -Infinity };
/** A port is not reused for the same destination within this time. */
const socketTableAgeMsMax = 1_000;

/** The inode of a loopback connection's socket, as seen from the side that dialled. */
function dialledInode(dialPort: number, listenPort: number): string | undefined {
  const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, "0");
  const wanted = ` 0100007F:${hex(dialPort)} 0100007F:${hex(listenPort)} `;
  if (performance.now() - socketTable.readAtMs > socketTableAgeMsMax) socketTable.lines = [];
  // The kernel lists the table page by page, and can skip a line if other sockets close meanwhile.
  for (let reads = 0; ; reads++) {
    const line = socketTable.lines.find((text) => text.includes(wanted));
    if (line !== undefined || reads === 3) return line?.trim().split(/\s+/)[9];
    socketTable = { lines: readFileSync("/proc/net/tcp", "latin1").split("\n"), readAtMs: performance.now() };
  }
}

function holdsSocket(pid: number, inode: string): boolean {
  const wanted = `socket:[${inode}]`;
  return processTree(pid).some((one) => {
    try {
      return readdirSync(`/proc/${one}/fd`).some((fd) => {
        try {
          return readlinkSync(`/proc/${one}/fd/${fd}`) === wanted;
        } catch {
          return false;
        }
      });
    } catch {
      return false;
    }
  });
}

interface Connection {
  readonly from: string;
  readonly to: string;
  readonly sockets: readonly [Socket, Socket];
  readonly pumps: readonly [Pump, Pump];
}

export class Network {
  readonly #links = new Map<string, Link>();
  readonly #connections = new Set<Connection>();
  readonly #listeners = new Set<TcpServer>();
  readonly #pids = new Map<string, () => number | undefined>();
  /** Connections whose dialler could not be found, by where they went. */
  readonly strangers = new Map<string, number>();

  /** How a connection's dialler is recognised: by the process that holds its socket. */
  addMember(name: string, pid: () => number | undefined): void {
    this.#pids.set(name, pid);
  }

  link(from: string, to: string): Link {
    const key = `${from} ${to}`;
    const known = this.#links.get(key);
    if (known !== undefined) return known;
    const link = new Link(from, to);
    this.#links.set(key, link);
    return link;
  }

  /**
   * Opens a forwarder to `to`; returns its port. `from` names who dials, or is left out where every member may: then
   * each connection is looked up. A function tells the dialler from its first bytes, which costs far less.
   */
  async forward(
    to: string,
    targetPort: () => number,
    from?: string | ((firstBytes: Buffer) => string | undefined),
    port = 0,
  ): Promise<number> {
    const listener = createServer({ allowHalfOpen: true }, (near) => {
      near.on("error", () => {});
      const accept = (dialler: string | undefined): void => {
        if (dialler !== undefined) return this.#join(near, dialler, to, targetPort());
        this.strangers.set(to, (this.strangers.get(to) ?? 0) + 1);
        near.destroy();
      };
      if (typeof from !== "function") return accept(from ?? this.#diallerOf(near));
      const ended = (): void => void near.destroy();
      near.once("end", ended).once("data", (bytes: Buffer) => {
        near.off("end", ended).pause().unshift(bytes);
        accept(from(bytes));
        near.resume();
      });
    });
    this.#listeners.add(listener);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    listener.once("error", reject);
    listener.listen(port, "127.0.0.1", resolve);
    await promise;
    return (listener.address() as AddressInfo).port;
  }

  #diallerOf(near: Socket): string | undefined {
    const inode = dialledInode(near.remotePort ?? 0, near.localPort ?? 0);
    if (inode === undefined || inode === "0") return undefined;
    for (const [name, pidOf] of this.#pids) {
      const pid = pidOf();
      if (pid !== undefined && holdsSocket(pid, inode)) return name;
    }
    return undefined;
  }

  #join(near: Socket, from: string, to: string, port: number): void {
    const far = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
    near.setNoDelay(true);
    far.setNoDelay(true);
    const there = new Pump(this.link(from, to), near, far);
    const back = new Pump(this.link(to, from), far, near);
    const connection: Connection = { from, to, sockets: [near, far], pumps: [there, back] };
    this.#connections.add(connection);
    const over = (): void => {
      this.#connections.delete(connection);
      there.close();
      back.close();
      near.destroy();
      far.destroy();
    };
    for (const socket of connection.sockets) {
      socket.on("error", over);
      socket.on("close", over);
    }
  }

  /** Cuts one direction. */
  block(from: string, to: string): void {
    const link = this.link(from, to);
    link.blocked = true;
    link.changed();
  }

  /** Cuts both directions between each of one side and each of the other. */
  part(oneSide: readonly string[], otherSide: readonly string[]): void {
    for (const one of oneSide) {
      for (const other of otherSide) {
        this.block(one, other);
        this.block(other, one);
      }
    }
  }

  slow(from: string, to: string, delayMs: number, bytesPerSecond = Infinity): void {
    const link = this.link(from, to);
    link.delayMs = delayMs;
    link.bytesPerSecond = bytesPerSecond;
    link.changed();
  }

  /** Takes every fault off. What was held back arrives now, late, or with `reset` its connections break instead. */
  heal(options: { reset: boolean } = { reset: false }): void {
    if (options.reset) {
      for (const connection of this.#connections) {
        if (connection.pumps.some(({ wasBlocked }) => wasBlocked)) this.#reset(connection);
      }
    }
    for (const link of this.#links.values()) {
      link.blocked = false;
      link.delayMs = 0;
      link.bytesPerSecond = Infinity;
      link.changed();
    }
    for (const { pumps } of this.#connections) for (const pump of pumps) pump.wasBlocked = false;
  }

  #reset({ sockets }: Connection): void {
    for (const socket of sockets) socket.resetAndDestroy();
  }

  /** Breaks the connections between two sides, whoever dialled; how many there were. */
  reset(one: string, other: string): number {
    const broken = [...this.#connections].filter(
      ({ from, to }) => (from === one && to === other) || (from === other && to === one),
    );
    for (const connection of broken) this.#reset(connection);
    return broken.length;
  }

  close(): void {
    for (const listener of this.#listeners) listener.close();
    for (const { sockets } of this.#connections) for (const socket of sockets) socket.destroy();
  }
}
