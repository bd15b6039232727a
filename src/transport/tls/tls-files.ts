/** Loads the certificate, key, CA and CRL files for client TLS or peer TLS. Reloads them when they change. */
import { readFileSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { readKeyPair } from "../../client/tls";
import { lacksDigitalSignature } from "../../client/x509/key-usage";
import type { Certificate } from "../../client/x509/parse";
import { certificatesPem, readCas, readPem } from "../../client/x509/pem";
import { TrustStore, trustStoreOf } from "../../client/x509/trust-store";
import { anchorsOf } from "../../client/x509/verify";
import { withContext } from "../../base/attempt";
import { messageOf } from "../../base/errors";
import type { ClientCertificate } from "../../api/caller";
import type { Logger } from "../../base/log";
import { fingerprintOf, isBesideData, watchFiles } from "../../base/files/outside-files";
import type { TlsSettings } from "../../config/server-options";
import { identityOf } from "./client-check";
import { IssuedClients } from "./issued-clients";
import type { Issued, Issuer } from "./issuer";
import { type OwnChain, ownCertificateWarnings } from "./own-problems";
import type { EndpointKind } from "./rejections";
import { revokedSerials } from "./revocation-list";
import { SeenClients } from "./seen-clients";

/** The loaded contents of the certificate, key, CA and CRL files. */
interface TlsContent {
  readonly cert: string;
  /** For Keelson's clients. Differs from `cert` only if that needs a cover; see `client/x509/key-usage.ts`. */
  readonly coveredCert: string;
  readonly key: string;
  readonly ca: string | undefined;
  /** The CAs that verify clients. Undefined if clients are not asked for a certificate. */
  readonly trust: TrustStore | undefined;
  /** Whether the CA file is cut off, or lacks the CA of our own peer certificate. It then closes no open connection. */
  readonly isTrustSuspect: boolean;
  /** Reasons why others may reject our certificates, each with the file and the fix. */
  readonly warnings: readonly string[];
  readonly revoked: ReadonlySet<string>;
  readonly expiries: readonly CertificateExpiry[];
}

export interface CertificateExpiry {
  readonly file: string;
  /** The earliest expiry in a certificate chain, or among the CAs in use. If no CA is in use yet, the latest. */
  readonly atMs: number;
}

export function tlsPathsOf({ certFile, keyFile, trustedCaFile, crlFile, outgoing }: TlsSettings): string[] {
  return [certFile, keyFile, trustedCaFile, crlFile, outgoing?.certFile, outgoing?.keyFile].filter(
    (path) => path !== undefined,
  );
}

export class TlsFiles {
  /** Set for the client listeners under `--secure`. */
  readonly issuedClients: IssuedClients | undefined;
  /** Provides the replicated state for revocation checks, once the member has started. */
  memberState:
    | { readonly auth: { readonly revision: bigint; isRevoked(certificate: ClientCertificate): boolean } }
    | undefined;
  /** Tracks connected clients during a rotation of the `--secure` secret. Undefined for peer listeners. */
  readonly seenClients: SeenClients | undefined;
  readonly #paths: readonly string[];
  /** The public keys of the CAs that have verified a client since the start. */
  readonly #usedCas = new Set<string>();
  /** The last usable content of each key pair, of the CA file and of the CRL file. */
  readonly #parts = new Map<string, unknown>();
  #state: string;
  #content: TlsContent;
  #isWatched = false;
  /** `content` is `loaded` with the certificate `issued`. */
  #completed:
    { readonly loaded: TlsContent; readonly issued: Issued; readonly content: TlsContent } | undefined;

  /** Loads the files. If a file is unusable, throws an error that names it. `issuer` is set under `--secure`. */
  constructor(
    readonly settings: TlsSettings,
    private readonly log: Logger,
    readonly kind: EndpointKind = "client",
    readonly issuer?: Issuer,
  ) {
    if (issuer && kind === "client") {
      const isRevoked = (one: Certificate): boolean =>
        this.memberState?.auth.isRevoked(identityOf(one)) === true;
      this.issuedClients = new IssuedClients(issuer.cas, log, undefined, isRevoked);
      if (issuer.cas.length > 1)
        this.seenClients = new SeenClients(issuer.cas, settings.certFile === undefined, undefined, isRevoked);
    }
    this.#paths = tlsPathsOf(settings);
    this.#state = fingerprintOf(this.#paths);
    this.#content = this.#read([]);
    this.#warn();
  }

  /** Call this for each accepted client, so that another CA in the file does not hide the expiry of its CA. */
  noteVerified(chain: readonly Certificate[], trust: TrustStore): void {
    const candidates = [
      ...chain.filter((one) => trust.has(one)),
      ...chain.flatMap((one) => trust.possibleIssuers(one)),
    ];
    if (candidates.some(({ publicKey }) => !this.#usedCas.has(publicKey)))
      for (const key of caKeyOf(chain, trust)) this.#usedCas.add(key);
  }

  #warn(): void {
    for (const problem of this.#content.warnings) this.log.warn("a certificate may be rejected", { problem });
  }

  /**
   * Returns the files' contents, reloading them if they have changed. Called for each new connection, as in etcd. If
   * a new file is unusable, its old contents stay in use. This happens, for example, when a certificate is replaced
   * before its key.
   */
  current(): TlsContent {
    const loaded = this.#isWatched ? this.#content : this.#reloaded();
    const issued = this.settings.certFile === undefined ? this.issuer?.current() : undefined;
    if (issued === undefined) return loaded;
    if (this.#completed?.loaded !== loaded || this.#completed.issued !== issued) {
      const { certificate: cert, key, untilMs } = issued;
      const own = this.kind === "client" ? [{ file: "server certificate (--secure)", atMs: untilMs }] : [];
      const content = { ...loaded, cert, coveredCert: cert, key, expiries: [...loaded.expiries, ...own] };
      this.#completed = { loaded, issued, content };
    }
    return this.#completed.content;
  }

  /**
   * If a file is not on the file system of `dataDirectory`, a Worker looks for changes from now on, so that new connections
   * do not wait for a file system that hangs. The returned function stops watching.
   */
  watchIfOutside(dataDirectory: string): () => void {
    if (this.#paths.every((path) => isBesideData(path, dataDirectory))) return () => {};
    this.#isWatched = true;
    return watchFiles(this.#paths, this.#state, () => this.#reloaded());
  }

  #reloaded(): TlsContent {
    const state = fingerprintOf(this.#paths);
    if (state === this.#state) return this.#content;
    this.#state = state;
    const errors: unknown[] = [];
    try {
      this.#content = this.#read(errors);
      if (errors.length === 0) this.log.info("reloaded TLS files", { files: this.#paths });
      this.#warn();
    } catch (error) {
      errors.push(error);
    }
    for (const error of errors.map(messageOf))
      this.log.warn("cannot use the changed TLS files; continuing with the previous ones", { error });
    return this.#content;
  }

  /** Each part is replaced separately, so that an unusable file does not hold back a revocation in another. */
  #read(errors: unknown[]): TlsContent {
    const part = <Part>(name: string, load: () => Part): Part => {
      try {
        this.#parts.set(name, load());
      } catch (error) {
        if (!this.#parts.has(name)) throw error;
        errors.push(error);
      }
      return this.#parts.get(name) as Part;
    };
    return read(this.settings, this.kind, this.#usedCas, part, this.issuer?.cas);
  }
}

/** The public key of a chain's CA, if it has one. A cross-signed chain depends only on the CA that expires last. */
function caKeyOf(chain: readonly Certificate[], trust: TrustStore): string[] {
  return anchorsOf(chain, trust)
    .sort((a, b) => b.notAfterMs - a.notAfterMs)
    .slice(0, 1)
    .map(({ publicKey }) => publicKey);
}

function caExpiry(
  file: string,
  { anchors }: TrustStore,
  isUsed: (key: string) => boolean,
): CertificateExpiry {
  // A renewed CA has the same key, and replaces its older certificate.
  const ends = new Map(
    anchors.toSorted((a, b) => a.notAfterMs - b.notAfterMs).map((one) => [one.publicKey, one.notAfterMs]),
  );
  return {
    file,
    get atMs() {
      return Math.min(
        Math.max(...ends.values()),
        ...[...ends].flatMap(([key, atMs]) => (isUsed(key) ? atMs : [])),
      );
    },
  };
}

function read(
  settings: TlsSettings,
  kind: EndpointKind,
  usedCas: ReadonlySet<string>,
  part: <Part>(name: string, load: () => Part) => Part,
  secretCas: readonly Certificate[] = [],
): TlsContent {
  const { certFile, keyFile, trustedCaFile, crlFile, outgoing, ciphers, minVersion, maxVersion } = settings;
  const expiries: CertificateExpiry[] = [];
  const own: OwnChain[] = [];
  const pair = (file: string, keyPath: string, usages: OwnChain["usages"]) => {
    const { chain, ...loaded } = part(usages.join(), () => {
      const { chain: found, texts } = readKeyPair(file, keyPath, kind === "peer");
      withContext(`cannot use ${file} with ${keyPath}`, () =>
        createSecureContext({ ...texts, ciphers, minVersion, maxVersion }),
      );
      const needsCover = kind === "client" && usages.includes("server") && lacksDigitalSignature(found[0]!);
      const covered = needsCover ? readKeyPair(file, keyPath, true).texts : texts;
      return { chain: found, ...texts, coveredCert: covered.cert };
    });
    expiries.push({ file, atMs: Math.min(...chain.map(({ notAfterMs }) => notAfterMs)) });
    own.push({ file, chain, usages });
    return loaded;
  };
  const isAlsoClient = kind === "peer" && outgoing === undefined && settings.needsClientCertificate;
  const hasPair = certFile !== undefined && keyFile !== undefined;
  const texts = hasPair
    ? pair(certFile, keyFile, isAlsoClient ? ["server", "client"] : ["server"])
    : { cert: "", coveredCert: "", key: "" };
  if (outgoing !== undefined) pair(outgoing.certFile, outgoing.keyFile, ["client"]);
  const ca = trustedCaFile === undefined ? undefined : part("CA", () => readCaFile(trustedCaFile));
  const warnings = [...(ca?.warnings ?? [])];
  const ownCas = ca === undefined ? [] : own.flatMap(({ chain }) => caKeyOf(chain, ca.trust));
  if (ca !== undefined)
    expiries.push(caExpiry(ca.file, ca.trust, (key) => ownCas.includes(key) || usedCas.has(key)));
  if (!settings.selfSigned) warnings.push(...own.flatMap((one) => ownCertificateWarnings(one, kind, ca)));
  const trust =
    secretCas.length === 0 ? ca?.trust : new TrustStore([...secretCas, ...(ca?.trust.anchors ?? [])]);
  return {
    ...texts,
    ca: trust && certificatesPem(trust.anchors),
    trust:
      settings.needsClientCertificate || secretCas.length > 0
        ? (trust ?? trustStoreOf(undefined))
        : undefined,
    isTrustSuspect: ca?.isTruncated === true || (kind === "peer" && ownCas.length < own.length),
    warnings,
    revoked: crlFile === undefined ? new Set() : part("CRL", () => readRevoked(crlFile)),
    expiries,
  };
}

function readCaFile(file: string) {
  const text = readPem(file);
  const isTruncated = /^-----BEGIN (?![^]*-----END [^\n-]+-----)/m.test(text);
  const warnings = isTruncated ? [`${file} is truncated; copy it again`] : [];
  const trust = new TrustStore(readCas(file, text, (warning) => warnings.push(warning)));
  return { file, trust, isTruncated, warnings };
}

function readRevoked(path: string): ReadonlySet<string> {
  try {
    return revokedSerials(readFileSync(path));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const reason =
      code === undefined ? `${path} is not a certificate revocation list` : `cannot read ${path} (${code})`;
    throw new Error(reason, { cause: error });
  }
}
