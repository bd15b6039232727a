/** The TLS settings of Keelson's client commands. They use the same flags and environment variables as etcdctl. */
import { statSync } from "node:fs";
import { isSecure } from "../client/server-address";
import type { ClientTls } from "../client/tls";
import { keyUsageFix, lacksDigitalSignature } from "../client/x509/key-usage";
import { readCas, readCertificates, readPrivateKey } from "../client/x509/pem";
import { readRandomSecrets } from "../base/crypto/random-secrets";
import type { CaSecrets } from "../base/crypto/secret-ca";
import { messageOf } from "../base/errors";
import { clientCaIn, clientPairIn, requireFile } from "./certs-dir";
import { secretFileVariable } from "./client-endpoints";
import { boolean } from "./flag-types";
import { BadUsage, inPlace, type Setting } from "./bad-usage";
import { admitted } from "./secret-settings";
import { certificateFlags, type ConnectionFlag, flagName, type FlagNames } from "../client/flag-names";

/** The values of the TLS flags of a command. */
export interface ClientTlsFlags {
  readonly clusterSecretFile?: string | undefined;
  readonly certsDir?: string | undefined;
  /** "name[:password]". Selects the client certificate in `certsDir`. */
  readonly user?: string | undefined;
  readonly cacert?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly insecureSkipTlsVerify?: boolean | undefined;
  /** Set if the command has its own names for these flags. */
  readonly flagNames?: FlagNames | undefined;
}

/** A command's TLS settings, from its flags or else from ETCDCTL_* variables. Empty values count as not set. */
export class ClientTlsSettings {
  readonly #ca: Setting | undefined;
  readonly #certificate: Setting | undefined;
  readonly #key: Setting | undefined;
  readonly #directory: Setting | undefined;
  readonly #secretFile: string | undefined;
  readonly #user: string | undefined;
  readonly #insecureSkipVerify: boolean;
  readonly #flagNames: FlagNames | undefined;

  /** Throws {@link BadUsage} if an environment variable has an invalid value. */
  constructor(flags: ClientTlsFlags, environment: Readonly<Record<string, string | undefined>>) {
    this.#flagNames = flags.flagNames;
    const setting = (
      name: ConnectionFlag,
      given: string | undefined,
      variable: string,
    ): Setting | undefined => {
      const [text, shownAs] =
        given === undefined ? [environment[variable], variable] : [given, flagName(name, flags.flagNames)];
      return text ? { text: admitted(name === "key" ? "file" : "public-file", text), shownAs } : undefined;
    };
    this.#ca = setting("cacert", flags.cacert, "ETCDCTL_CACERT");
    this.#certificate = setting("cert", flags.cert, "ETCDCTL_CERT");
    this.#key = setting("key", flags.key, "ETCDCTL_KEY");
    this.#directory = setting("certs-dir", flags.certsDir, "KEELSON_CERTS_DIR");
    this.#secretFile = (flags.clusterSecretFile ?? secretFileVariable(environment)?.text) || undefined;
    this.#user = (flags.user ?? environment["ETCDCTL_USER"])?.split(":")[0];
    const variable = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY";
    const skips = environment[variable] || "false";
    this.#insecureSkipVerify = flags.insecureSkipTlsVerify ?? inPlace(variable, () => boolean.parse(skips));
  }

  /** Whether endpoints without a scheme use TLS. As in etcdctl, they do if TLS files are given. */
  get prefersTls(): boolean {
    return this.namesFiles || this.#directory !== undefined;
  }

  /** Whether a CA, certificate, key or secret file is given, other than through `--certs-dir`. */
  get namesFiles(): boolean {
    return (this.#ca ?? this.#certificate ?? this.#key ?? this.#secretFile) !== undefined;
  }

  /** The TLS settings for these URLs. If no URL uses TLS, the result is empty and the files are not checked. */
  for(urls: readonly string[], warn: (line: string) => void): ClientTls {
    return urls.some(isSecure) ? this.checked(warn) : {};
  }

  /**
   * Checks the files and returns the settings. Throws {@link BadUsage} for an unusable file. Calls `warn` for an
   * expired certificate or a world-readable key.
   */
  checked(warn: (line: string) => void): ClientTls {
    const ca = this.#ca ?? this.#caInDirectory();
    const hasPair = (this.#certificate ?? this.#key ?? this.#secretFile) !== undefined;
    const [certificate, key] = hasPair ? [this.#certificate, this.#key] : this.#pairInDirectory();
    if (ca !== undefined) readIn(ca, (path) => readCas(path, undefined, warn));
    if (certificate !== undefined || key !== undefined) checkPair(certificate, key, warn, this.#flagNames);
    return {
      caFile: ca?.text,
      certFile: certificate?.text,
      keyFile: key?.text,
      insecureSkipVerify: this.#insecureSkipVerify,
      ...(this.#secretFile !== undefined && { secrets: secretsIn(this.#secretFile, this.#flagNames) }),
    };
  }

  #caInDirectory(): Setting | undefined {
    if (this.#directory === undefined) return undefined;
    const text = readIn(this.#directory, (directory) => clientCaIn(directory, this.#flagNames));
    return text === undefined ? undefined : { ...this.#directory, text };
  }

  #pairInDirectory(): Setting[] {
    if (this.#directory === undefined) return [];
    const { shownAs } = this.#directory;
    return readIn(this.#directory, (directory) => {
      const pair = clientPairIn(directory, this.#user, this.#flagNames);
      const files = pair === undefined ? [] : [pair.certFile, pair.keyFile];
      const advice = `add it, or pass ${certificateFlags(this.#flagNames)}`;
      return files.map((file) => ({ text: requireFile(file, advice), shownAs }));
    });
  }
}

function secretsIn(path: string, names: FlagNames | undefined): CaSecrets {
  try {
    return readRandomSecrets(path, undefined, flagName("cluster-secret-file", names));
  } catch (error) {
    throw new BadUsage(messageOf(error));
  }
}

function checkPair(
  certificate: Setting | undefined,
  key: Setting | undefined,
  warn: (line: string) => void,
  names: FlagNames | undefined,
): void {
  if (certificate === undefined)
    throw new BadUsage(`${key!.shownAs} requires ${flagName("cert", names)} with the matching certificate`);
  if (key === undefined)
    throw new BadUsage(
      `${certificate.shownAs} requires ${flagName("key", names)} with the matching private key`,
    );
  const own = readIn(certificate, readCertificates)[0]!;
  if (!own.x509.checkPrivateKey(readIn(key, readPrivateKey))) {
    throw new BadUsage(
      `${key.shownAs}: ${key.text} does not match ${certificate.text}; specify a matching certificate and key`,
    );
  }
  if (lacksDigitalSignature(own)) {
    warn(
      `${certificate.shownAs}: ${certificate.text} lacks the key usage digitalSignature, which Keelson servers require; ${keyUsageFix}`,
    );
  }
  const end = new Date(own.notAfterMs);
  if (end.getTime() < Date.now()) {
    const day = end.toISOString().slice(0, 10);
    warn(`${certificate.shownAs}: ${certificate.text} expired on ${day}; renew it`);
  }
  if ((statSync(key.text).mode & 0o004) !== 0) {
    warn(`${key.shownAs}: ${key.text} is world-readable; run chmod 600 ${key.text}`);
  }
}

function readIn<Content>({ text, shownAs }: Setting, read: (path: string) => Content): Content {
  try {
    return read(text);
  } catch (error) {
    throw new BadUsage(`${shownAs}: ${messageOf(error)}`);
  }
}
