/**
 * Opens reverse connections: this member dials, but the other member sends on them. They are needed when this member's
 * address has changed, so that it can reach the others but they cannot reach it. A reverse connection starts with an
 * HTTP/1.1 upgrade request. After that, the other member acts as the HTTP/2 client.
 */
import type { Socket } from "node:net";
import { userAgent } from "../../base/version";
import type { MemberId } from "../../base/ids";
import type { PeerContext } from "./context";
import { dial, targetOf } from "./dial";
import { helloHeaders, offerPath } from "./handshake";
import { offersUsedMax, pageHeadBytesMax, retryRefusedMs } from "./limits";

/**
 * If `check` finds no connection from the other member this many times in a row, a reverse connection is opened. The
 * delay gives that member time to finish dialing.
 */
const missedChecksMax = 2;

export class Offers {
  /** A connection that is open or being opened, but not used yet. */
  #spare: { readonly cancel: () => void; readonly sinceMs: number } | undefined;
  readonly #used = new Set<Socket>();
  #url: string | undefined;
  #missedChecks = 0;
  #retryAtMs = 0;

  /** `take` is called with a reverse connection as soon as the member `to` starts sending on it. */
  constructor(
    private readonly context: PeerContext,
    private readonly to: MemberId,
    private readonly take: (socket: Socket) => void,
  ) {}

  /**
   * Opens a reverse connection if the other member needs one.
   * `url` is the other member's URL, or undefined if this member is not connected to it.
   * `isHeard` is true if the other member already has connections on which it can send to this member.
   */
  check(url: string | undefined, isHeard: boolean): void {
    this.#url = url;
    if (url === undefined) return;
    this.#missedChecks = isHeard ? 0 : this.#missedChecks + 1;
    if (isHeard && this.#used.size === 0) {
      this.#spare?.cancel();
      this.#spare = undefined;
      return;
    }
    if (!isHeard && this.#missedChecks < missedChecksMax) return;
    if (!isHeard) this.#dropUnused();
    this.#open();
  }

  /**
   * Closes a reverse connection that has been unused too long, so that a new one is opened. The other member or a
   * firewall may have dropped the idle connection without this member noticing.
   */
  #dropUnused(): void {
    const { options, dialTimeoutMs } = this.context;
    if (this.#spare === undefined) return;
    // Allow two dial timeouts, because the other member may first try another address or an older connection.
    if (options.clock.monotonicMs() - this.#spare.sinceMs < 2 * dialTimeoutMs) return;
    this.#spare.cancel();
    this.#spare = undefined;
  }

  close(): void {
    this.#url = undefined;
    this.#spare?.cancel();
    this.#spare = undefined;
  }

  /** Keeps one unused connection ready, because the other member may need another one at any time. */
  #open(): void {
    const { options, dialTimeoutMs } = this.context;
    const { clock } = options;
    if (this.#url === undefined || this.#spare !== undefined || this.#used.size >= offersUsedMax) return;
    if (clock.monotonicMs() < this.#retryAtMs) return;
    const target = targetOf(this.#url);
    if (typeof target === "string") return;
    const failed = (isRefused = false): void => {
      if (this.#spare !== spare) return;
      this.#spare = undefined;
      if (isRefused) this.#retryAtMs = clock.monotonicMs() + retryRefusedMs;
    };
    const connected = (socket: Socket): void => {
      spare.cancel = this.#offer(socket, target.authority, failed);
    };
    const spare = { cancel: (): void => {}, sinceMs: clock.monotonicMs() };
    this.#spare = spare;
    spare.cancel = dial(target, dialTimeoutMs, options, connected, () => failed());
  }

  #offer(socket: Socket, authority: string, failed: (isRefused?: boolean) => void): () => void {
    const { options, identity, dialTimeoutMs } = this.context;
    let head = "";
    let accepted = false;
    const forget = (): void => {
      cancelTimer();
      socket.removeAllListeners();
      socket.on("error", () => {});
    };
    const end = (): void => {
      forget();
      socket.destroy();
    };
    const giveUp = (): void => {
      end();
      failed();
    };
    const refused = (): void => {
      end();
      failed(true);
    };
    const cancelTimer = options.clock.after(dialTimeoutMs, giveUp);
    socket.on("error", giveUp);
    socket.on("close", giveUp);
    socket.on("data", (chunk: Buffer) => {
      const before = head.length;
      if (!accepted) head += chunk.toString("latin1");
      const headEnd = accepted ? before : head.indexOf("\r\n\r\n") + 4;
      if (headEnd < 4 ? head.length > pageHeadBytesMax : !head.startsWith("HTTP/1.1 101 ")) return refused();
      if (headEnd < 4) return;
      accepted = true;
      cancelTimer();
      const rest = chunk.subarray(headEnd - before);
      if (rest.length === 0) return;
      forget();
      socket.pause();
      socket.unshift(rest);
      this.#use(socket);
    });
    const fields = [
      ["host", authority],
      ["user-agent", userAgent],
      ["connection", "upgrade"],
      ["upgrade", "keelson-peer"],
      ...helloHeaders(identity, this.to),
    ];
    const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`).join("");
    socket.write(`POST ${offerPath} HTTP/1.1\r\n${lines}\r\n`);
    return end;
  }

  #use(socket: Socket): void {
    this.#spare = undefined;
    this.#used.add(socket);
    socket.on("close", () => this.#used.delete(socket));
    this.take(socket);
    socket.resume();
    this.#open();
  }
}
