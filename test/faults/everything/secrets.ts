/** The keys, certificates and secrets of a cluster, and the flags that pass the current ones to a member. */
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../../src/base/crypto/age/keys";
import { dayMs } from "../../../src/base/text/duration";
import { TestCa } from "../../../src/transport/tls/test-support";
import type { Calendar } from "../../tools/calendar";
import type { Identity } from "../../tools/grpc-client";
import { Kms } from "./outside/kms";
import { SecretStore } from "./outside/secret-store";
import type { Outside } from "./outside/trouble";
import { newSecretFile } from "../../tools/managed-cluster";

export const masterKeyKinds = ["file", "command", "kms"] as const;
export type MasterKeyKind = (typeof masterKeyKinds)[number];

export interface MasterKey {
  /** The flag without `--encryption-` or `--encryption-old-`. */
  readonly flag: string;
  readonly kms?: Kms;
  discard(): Promise<void> | void;
}

export interface AgeKey {
  readonly recipient: string;
  readonly text: string;
  readonly file: string;
}

const caDays = 20 * 365;
const sides = ["client", "peer"] as const;
type Authorities = Record<(typeof sides)[number], TestCa>;

export const newSecret = (): string => randomBytes(32).toString("hex");

/** A master key for a copy of the cluster. Its backups cannot be restored without one. */
export const newKeyFlag = (): string => `--encryption-key-file=${newSecretFile()}`;

export class Secrets {
  masterKey: MasterKey | undefined;
  oldMasterKey: MasterKey | undefined;
  clusterSecret = newSecret();
  tenantPassword = newSecret();
  /** The certificate of the user root. It changes when the certificates are replaced. */
  readonly root: { tls: NonNullable<Identity["tls"]> };
  authorities: Authorities;
  /** The age keys with which members restore and run trial restores. Each new key is added. */
  readonly identitiesFile: string;
  readonly #kmses: Kms[] = [];
  readonly #store: SecretStore;
  #nextNumber = 1;

  constructor(
    readonly directory: string,
    private readonly calendar: Calendar,
    private readonly outside: Outside,
  ) {
    this.#store = new SecretStore(outside["key command"]);
    mkdirSync(directory);
    this.identitiesFile = this.write("identities", "");
    this.authorities = this.newAuthorities();
    this.root = { tls: { ca: Buffer.of(), cert: Buffer.of(), key: Buffer.of() } };
    this.trust(this.authorities);
    this.issueCertificates(this.authorities);
    this.setClusterSecrets(this.clusterSecret);
  }

  /** Running members read some files at any time, so each is replaced atomically. */
  write(name: string, content: string | Buffer): string {
    const path = join(this.directory, name);
    writeFileSync(`${path}.new`, content, { mode: 0o600 });
    renameSync(`${path}.new`, path);
    return path;
  }

  setClusterSecrets(...secrets: string[]): void {
    this.write("cluster-secret", `${secrets.join("\n")}\n`);
  }

  newAuthorities(): Authorities {
    const folder = join(this.directory, `ca-${this.#nextNumber++}`);
    mkdirSync(folder);
    const number = this.#nextNumber;
    return {
      client: new TestCa(folder, `client-ca-${number}`, caDays),
      peer: new TestCa(folder, `peer-ca-${number}`, caDays),
    };
  }

  trust(...all: Authorities[]): void {
    for (const side of sides) this.write(`${side}-ca.crt`, all.map((one) => one[side].certificate).join(""));
    this.root.tls = { ...this.root.tls, ca: readFileSync(join(this.directory, "client-ca.crt")) };
  }

  /** They are valid from the real time on, by which the clients verify them. */
  issueCertificates(authorities: Authorities, days = 365): void {
    const until = new Date(this.calendar.nowMs() + days * dayMs);
    for (const side of sides) {
      const { certFile, keyFile } = authorities[side].issue(side, { until });
      // With both in one file, a member that starts meanwhile cannot read a mismatched pair.
      this.write(`${side}.pem`, Buffer.concat([readFileSync(certFile), readFileSync(keyFile)]));
    }
    const { certFile, keyFile } = authorities.client.issue("root", { until });
    this.root.tls = { ...this.root.tls, cert: readFileSync(certFile), key: readFileSync(keyFile) };
    this.write("root.pem", Buffer.concat([this.root.tls.cert, this.root.tls.key]));
  }

  async newMasterKey(kind: MasterKeyKind): Promise<MasterKey> {
    if (kind === "kms") {
      const kms = new Kms(this.outside.KMS, newSecret());
      this.#kmses.push(kms);
      await kms.start();
      return { flag: `kms-endpoint=${kms.endpoint}`, kms, discard: () => kms.stop() };
    }
    const name = `master-${this.#nextNumber++}.key`;
    if (kind === "command")
      return {
        flag: `key-command=${this.#store.add(name, newSecret())}`,
        discard: () => this.#store.remove(name),
      };
    const path = this.write(name, newSecret());
    return { flag: `key-file=${path}`, discard: () => rmSync(path) };
  }

  newAgeKey(): AgeKey {
    const { recipient, text } = generateIdentity();
    this.write("identities", readFileSync(this.identitiesFile, "utf8") + text);
    return { recipient, text, file: this.write(`age-${this.#nextNumber++}.txt`, text) };
  }

  flags(): string[] {
    const file = (name: string): string => join(this.directory, name);
    return [
      `--cluster-secret-file=${file("cluster-secret")}`,
      `--restore-identity-file=${this.identitiesFile}`,
      ...sides.flatMap((side) => {
        const prefix = side === "peer" ? "--peer-" : "--";
        return [
          `${prefix}cert-file=${file(`${side}.pem`)}`,
          `${prefix}key-file=${file(`${side}.pem`)}`,
          `${prefix}trusted-ca-file=${file(`${side}-ca.crt`)}`,
          `${prefix}client-cert-auth`,
        ];
      }),
      ...(this.masterKey ? [`--encryption-${this.masterKey.flag}`] : []),
      ...(this.masterKey?.kms ? ["--encryption-kms-poll-interval=2s"] : []),
      ...(this.oldMasterKey ? [`--encryption-old-${this.oldMasterKey.flag}`] : []),
    ];
  }

  async close(): Promise<void> {
    this.#store.close();
    await Promise.all(this.#kmses.map((kms) => kms.stop()));
  }
}
