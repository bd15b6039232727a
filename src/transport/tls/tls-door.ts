/** Runs the TLS handshake on accepted connections, and refuses clients whose certificate fails a check. */
import { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { createServer, type Server, type TLSSocket } from "node:tls";
import { addressProblem, nameProblem, revocationProblem } from "./client-check";
import { certificateOf, handshakeProblem, type RefusedConnection, type Rejections } from "./rejections";
import type { TlsFiles } from "./tls-files";

/** A handshake that takes longer is given up. */
const handshakeTimeoutMs = 10_000;

/**
 * How many TLS handshakes start per event-loop turn. Each takes up to 1 ms, so without a limit thousands of
 * reconnecting clients would delay heartbeats and calls.
 */
const handshakesPerTurn = 4;

/** The error logged when a client's certificate cannot be parsed. */
const unreadable = "tls: the client's certificate cannot be read";

export interface TlsDoorOptions {
  readonly files: TlsFiles;
  /**
   * The ALPN protocols, in the server's order of preference. Browsers and curl offer both and get the first one listed.
   * gRPC clients offer only HTTP/2.
   */
  readonly protocols: readonly ("http/1.1" | "h2")[];
  readonly rejections: Rejections;
  readonly handshakeTimeoutMs?: number;
}

/** Terminates TLS. It does not listen itself: a listener passes connections to it. */
export class TlsDoor {
  readonly #options: TlsDoorOptions;
  readonly #server: Server;
  readonly #secured: (socket: Socket) => void;
  #content: ReturnType<TlsFiles["current"]>;
  readonly #waiting: Socket[] = [];
  /**
   * Client addresses by underlying TCP socket. Saved for logging, because a closed socket no longer has its address.
   */
  readonly #clients = new WeakMap<object, RefusedConnection>();

  /** `secured` gets each connection whose handshake succeeded. */
  constructor(options: TlsDoorOptions, secured: (socket: Socket) => void) {
    const { files, protocols } = options;
    const { needsClientCertificate } = files.settings;
    this.#options = options;
    this.#secured = secured;
    this.#content = files.current();
    this.#server = createServer({
      ...this.#contextOptions(),
      ALPNProtocols: [...protocols],
      requestCert: needsClientCertificate,
      rejectUnauthorized: needsClientCertificate,
      handshakeTimeout: options.handshakeTimeoutMs ?? handshakeTimeoutMs,
    });
    this.#server.on("secureConnection", (socket) => {
      this.#check(socket).catch(() => this.#refuse(socket, unreadable));
    });
    this.#server.on("tlsClientError", (error, socket) => {
      try {
        const certificate = certificateOf(socket);
        this.#refuse(socket, handshakeProblem(error, certificate), certificate);
      } catch {
        this.#refuse(socket, unreadable);
      }
    });
  }

  /** Queues a connection for the TLS handshake. The caller must not have read from the socket. */
  accept(socket: Socket): void {
    this.#waiting.push(socket);
    if (this.#waiting.length === 1) setImmediate(() => this.#beginSome());
  }

  #beginSome(): void {
    for (const socket of this.#waiting.splice(0, handshakesPerTurn))
      if (!socket.destroyed) this.#begin(socket);
    if (this.#waiting.length > 0) setImmediate(() => this.#beginSome());
  }

  #begin(socket: Socket): void {
    const content = this.#options.files.current();
    if (content !== this.#content) {
      this.#content = content;
      // `setSecureContext` replaces all options, so unchanged ones are passed too. Open connections are unaffected.
      this.#server.setSecureContext(this.#contextOptions());
    }
    const { remoteAddress, remotePort } = socket;
    this.#clients.set(socket, { remoteAddress, remotePort });
    this.#server.emit("connection", socket);
  }

  #contextOptions() {
    const { ciphers, minVersion, maxVersion } = this.#options.files.settings;
    const { cert, key, ca } = this.#content;
    return { cert, key, ...(ca && { ca }), ciphers, minVersion, maxVersion };
  }

  async #check(socket: TLSSocket): Promise<void> {
    const { settings } = this.#options.files;
    socket.on("error", () => {});
    if (!settings.needsClientCertificate) {
      this.#secured(socket);
      return;
    }
    const certificates = chainOf(socket);
    const [own] = certificates;
    const address = socket.remoteAddress?.replace(/^::ffff:(?=\d+\.)|%.*$/g, "");
    let problem =
      own === undefined
        ? "tls: client didn't provide a certificate"
        : (nameProblem(own, settings) ?? revocationProblem(certificates, this.#content.revoked));
    if (problem === undefined && settings.checksClientAddress && address !== undefined) {
      problem = await addressProblem(own!, address);
    }
    if (problem === undefined) {
      if (!socket.destroyed) this.#secured(socket);
      return;
    }
    this.#refuse(socket, problem, own);
  }

  #refuse(socket: TLSSocket, problem: string, certificate?: X509Certificate): void {
    // `_parent` is Bun's undocumented reference from a TLS socket to its underlying TCP socket.
    const client = this.#clients.get((socket as { _parent?: object })._parent ?? socket) ?? socket;
    this.#options.rejections.report(client, problem, certificate, nameOf(socket));
    // Bun does not close the socket after a handshake timeout.
    socket.destroy();
  }
}

/** The server name that the client sent (SNI), or "". */
function nameOf(socket: TLSSocket): string {
  const { servername } = socket as TLSSocket & { servername?: string | false };
  return servername || "";
}

/** The certificates of a client: its own, then those that signed it. */
function chainOf(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  let at = socket.getPeerCertificate(true);
  const seen = new Set<object>();
  while (at?.raw !== undefined && !seen.has(at)) {
    seen.add(at);
    chain.push(new X509Certificate(at.raw));
    at = at.issuerCertificate;
  }
  return chain;
}
