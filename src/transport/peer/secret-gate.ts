/**
 * Authenticates peer connections with the cluster secret, in both directions, before they carry anything else. The
 * README describes the exchange.
 */
import { randomBytes } from "node:crypto";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { userAgent } from "../../base/version";
import { isEncrypted } from "../is-encrypted";
import type { Secret } from "./cluster-secret";
import { pageHeadBytesMax, pageTimeoutMs } from "./limits";
import { ConnectionClosedError, SocketReader } from "./socket-reader";

export const secretPath = "/keelson/peer/secret";
export const wrongSecret =
  "wrong cluster secret; --cluster-secret-file must have the same content on all members";
export const missingSecret =
  "the peer has no cluster secret; start it with --peers and --cluster-secret-file";

const nonceBytes = 32;
const proofBytes = 32;

export class SecretGate {
  readonly #authenticated = new WeakSet<Duplex>();
  /** Connections without the secret, which end when it becomes required. */
  readonly #tolerated = new Set<Duplex>();

  /**
   * `isRequired` is false while a cluster is being switched to managed mode, so that members without --peers can
   * connect.
   */
  constructor(
    private readonly secrets: readonly Secret[],
    readonly isRequired: () => boolean,
  ) {}

  isAuthenticated(socket: Duplex): boolean {
    return this.#authenticated.has(socket);
  }

  /** Whether a member may use this connection. */
  admits(socket: Duplex): boolean {
    if (this.#authenticated.has(socket)) return true;
    if (this.isRequired()) return false;
    this.#tolerated.add(socket);
    return true;
  }

  /** Must be called regularly. */
  check(): void {
    const isRequired = this.isRequired();
    for (const socket of this.#tolerated) {
      if (isRequired) socket.destroy();
      if (socket.destroyed) this.#tolerated.delete(socket);
    }
  }

  /**
   * The dialer's side. Resolves with "missing" if the listener does not know the exchange, and with "tls" if it accepts
   * only TLS. The caller limits the time.
   */
  async prove(socket: Duplex, authority: string): Promise<"accepted" | "wrong" | "missing" | "tls"> {
    const secret = this.secrets[0]!;
    using reader = new SocketReader(socket, pageHeadBytesMax);
    socket.write(
      `POST ${secretPath} HTTP/1.1\r\nhost: ${authority}\r\nuser-agent: ${userAgent}\r\nconnection: upgrade\r\nupgrade: keelson-peer\r\n\r\n`,
    );
    const { status, text } = await reader.head();
    // Only the refusal of plain text is sent as HTTP/1.0, as by Go.
    if (text.startsWith("HTTP/1.0 400") && !isEncrypted(socket)) return "tls";
    if (status !== 101) return "missing";
    const nonce = randomBytes(nonceBytes);
    const challenge = challengeOf(socket, nonce, await reader.bytes(nonceBytes));
    socket.write(Buffer.concat([nonce, secret.prove("dialer", challenge)]));
    if (!secret.verifies("listener", challenge, await reader.bytes(proofBytes))) return "wrong";
    this.#authenticated.add(socket);
    return "accepted";
  }

  /** The listener's side, after the upgrade. Closes the socket unless the outcome is "accepted". */
  async verify(socket: Duplex): Promise<"accepted" | "wrong" | "closed"> {
    const timer = setTimeout(() => socket.destroy(), pageTimeoutMs).unref();
    using reader = new SocketReader(socket, nonceBytes + proofBytes);
    const nonce = randomBytes(nonceBytes);
    socket.write(nonce);
    try {
      const challenge = challengeOf(socket, await reader.bytes(nonceBytes), nonce);
      const proof = await reader.bytes(proofBytes);
      const secret = this.secrets.find((one) => one.verifies("dialer", challenge, proof));
      if (secret === undefined) {
        // A stranger gets nothing against which it could test guesses.
        socket.end(Buffer.alloc(proofBytes));
        return "wrong";
      }
      clearTimeout(timer);
      this.#authenticated.add(socket);
      socket.write(secret.prove("listener", challenge));
      return "accepted";
    } catch (error) {
      socket.destroy();
      if (error instanceof ConnectionClosedError) return "closed";
      throw error;
    }
  }
}

/** With TLS, a proof is valid only in its own session, so it cannot be relayed to another member (RFC 9266). */
function challengeOf(socket: Duplex, dialerNonce: Buffer, listenerNonce: Buffer): Buffer {
  if (socket.destroyed) throw new ConnectionClosedError("the connection was closed");
  const session = isEncrypted(socket)
    ? [(socket as TLSSocket).exportKeyingMaterial(32, "EXPORTER-Channel-Binding", Buffer.alloc(0))]
    : [];
  return Buffer.concat([dialerNonce, listenerNonce, ...session]);
}
