/** Watches the certificates of `keelson credentials` that are in use. No list of the issued ones exists anywhere. */
import { conditionTable } from "../../base/domain/condition-table";
import type { EventEmitter } from "node:events";
import { isCommandCertificate } from "../../base/crypto/client-certificate";
import { type Logger, OncePerMinute } from "../../base/log";
import { dayMs } from "../../base/text/duration";
import type { Certificate } from "../../client/x509/parse";

const warningMs = conditionTable.certificates.levels.warningDays * dayMs;
/** A certificate still counts as in use for this long after its last connection has closed. */
const lingerMs = 3_600_000;
const certificatesMax = 1_000;

interface Use {
  readonly certificate: Certificate;
  connections: number;
  closedMs: number;
}

export class IssuedClients {
  /** By serial number. */
  readonly #uses = new Map<string, Use>();
  readonly #daily: OncePerMinute;

  /** The first of `cas` is that of the first secret. */
  constructor(
    private readonly cas: readonly Certificate[],
    private readonly log: Logger,
    private readonly monotonicMs = () => performance.now(),
    private readonly isRevoked: (certificate: Certificate) => boolean = () => false,
  ) {
    this.#daily = new OncePerMinute(monotonicMs, dayMs);
  }

  /** Call this for an open connection whose certificate has been verified. */
  connected(socket: EventEmitter, certificate: Certificate): void {
    const { commonName: user, notAfterMs: untilMs, issuer, x509 } = certificate;
    const secret = this.cas.findIndex(({ subject }) => subject === issuer) + 1;
    if (secret === 0 || isCommandCertificate(certificate) || this.isRevoked(certificate)) return;
    const warn = (message: string, fields: object): void =>
      this.#daily.run(`${message} ${x509.serialNumber}`, () => this.log.warn(message, { user, ...fields }));
    if (secret > 1)
      warn(
        "a client certificate was not issued from the first secret; reissue it before removing its secret",
        { secret },
      );
    const leftMs = untilMs - Date.now();
    if (leftMs < warningMs)
      warn("a client certificate expires soon; reissue it with keelson credentials --client", {
        days: Math.floor(leftMs / dayMs),
      });
    const known = this.#uses.get(x509.serialNumber);
    if (known === undefined && this.#inUse().size >= certificatesMax) return;
    const use = known ?? { certificate, connections: 0, closedMs: 0 };
    this.#uses.set(x509.serialNumber, use);
    use.connections++;
    socket.once("close", () => {
      use.connections--;
      use.closedMs = this.monotonicMs();
    });
  }

  /**
   * For each user, the certificate in use that expires first, if it expires soon. The others share one entry, so that
   * the metrics do not list all users.
   */
  expiries(): { readonly file: string; readonly atMs: number; readonly ofClient: true }[] {
    const nameOf = ({ certificate: { commonName: user, notAfterMs } }: Use): string =>
      notAfterMs - Date.now() < warningMs ? `client certificate of ${user}` : "a client certificate in use";
    const valid = this.#inUse()
      .values()
      .filter(({ certificate }) => !this.isRevoked(certificate));
    return Array.from(Map.groupBy(valid, nameOf), ([file, uses]) => ({
      file,
      ofClient: true,
      atMs: Math.min(...uses.map(({ certificate }) => certificate.notAfterMs)),
    }));
  }

  #inUse(): ReadonlyMap<string, Use> {
    const nowMs = this.monotonicMs();
    for (const [serial, { connections, closedMs }] of this.#uses)
      if (connections === 0 && nowMs - closedMs > lingerMs) this.#uses.delete(serial);
    return this.#uses;
  }
}
