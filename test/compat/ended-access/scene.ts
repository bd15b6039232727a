/** A cluster with `--secure`, a setup file and an identity provider, and the credentials of its users. */
import { expect } from "bun:test";
import { cpSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { majorityOf } from "../../../src/base/domain/majority";
import { issueWithoutGeneration } from "../../fixtures/old-certificates";
import type { ClusterMember } from "../../tools/cluster";
import { TestIssuer } from "../../tools/issuer";
import { isFullLevel } from "../../tools/level";
import { ask, newSecureCluster, quickFlags, type SecureCluster } from "../../tools/secure-cluster";
import { keelsonCommand, scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import {
  basic,
  bearer,
  type Credential,
  isAccepted,
  loginToken,
  openWatch,
  otherCa,
  otherCertificate,
  probedKey,
  probedValue,
  signIn,
  signInWith,
} from "./credentials";

export const kinds = [
  "password",
  "login token",
  "session",
  "provider session",
  "provider token",
  "certificate",
  "certificate of 0.4.0",
  "certificate of another CA",
  "admin token",
] as const;
export type Kind = (typeof kinds)[number];

interface Cell {
  readonly user: string;
  readonly kind: Kind;
}
type Probed = Cell & { readonly works: boolean };

const password = "from-the-file";

export async function run(words: readonly string[]) {
  const child = Bun.spawn([...keelsonCommand(), ...words], { stdout: "ignore", stderr: "pipe" });
  const [code, error] = await Promise.all([child.exited, child.stderr.text()]);
  expect({ code, error }).toEqual({ code: 0, error });
  return error;
}

export class Scene {
  cluster!: SecureCluster;
  readonly held: (Cell & { readonly credential: Credential })[] = [];
  readonly #watches: (Cell & { delivers(value: string): Promise<boolean> })[] = [];
  readonly #folder = scratchDir("ended-access");
  readonly #issuer = new TestIssuer();
  readonly #withoutRule = new Set<string>();
  #edits = 0;

  constructor(
    private readonly users: readonly string[],
    private readonly usesJwt: boolean,
  ) {}

  /** The member that is probed, restarted and repaired. */
  get member(): ClusterMember {
    return this.cluster.members[0]!;
  }

  path(name: string): string {
    return join(this.#folder, name);
  }

  #write(name: string, text: string): string {
    writeFileSync(this.path(name), text, { mode: 0o600 });
    return this.path(name);
  }

  async start(): Promise<void> {
    const jwt = `--auth-token=jwt,sign-method=ES256,ttl=1h,priv-key=${this.#write("jwt.key", otherCa.key)}`;
    const [oldToken, token] = [crypto.randomUUID(), crypto.randomUUID()];
    const flags = [
      ...quickFlags,
      `--apply-file=${this.#writeSetup()}`,
      `--admin-token-file=${this.#write("admin-token", oldToken)}`,
      `--trusted-ca-file=${this.#write("other-ca.crt", otherCa.certificate)}`,
      "--client-cert-auth",
      ...(this.usesJwt ? [jwt] : []),
    ];
    this.cluster = await newSecureCluster({ size: isFullLevel ? 3 : 1, flags, env: { PASSWORD: password } });
    this.cluster.probeTls = this.cluster.rootTls;
    for (const member of this.cluster.members) await this.cluster.launch(member);
    await this.cluster.voters();
    await this.rest("PUT", `/kv/${probedKey}`, probedValue);
    await this.#holdAdminToken("replaced-admin", oldToken);
    expect((await this.probe()).map(({ works }) => works)).toEqual([true, true]);
    this.#write("admin-token", token);
    await this.restart();
    for (const name of ["admin", "signed-out-admin"]) await this.#holdAdminToken(name, token);
    await this.#holdUserCredentials();
    mkdirSync(this.path("backups"));
    await this.cluster.succeeds("backup schedule set --when=daily", `--to=${this.path("backups")}`);
  }

  async stop(): Promise<void> {
    this.#issuer.stop();
    await this.cluster.kill();
  }

  #issuers(users: readonly string[]): object[] {
    return Array.from(Map.groupBy(users, issuerOf), ([name, own]) => ({
      name,
      url: this.#issuer.url,
      audience: name,
      clientId: "keelson",
      rules: own.map((user) => ({ subject: user, user })),
    }));
  }

  #roles(): object[] {
    const permissions = [{ prefix: "app/", access: "read" }];
    return this.users.filter((name) => name !== "root").map((name) => ({ name, permissions }));
  }

  /** Each version differs from the last only in a protected prefix. */
  #writeSetup(): string {
    const setup = {
      roles: this.#roles(),
      users: this.users.map((name) => ({ name, passwordEnv: "PASSWORD", roles: [name] })),
      issuers: this.#issuers(this.users),
      protectedPrefixes: [`edit-${++this.#edits}/`],
    };
    return this.#write("setup.yaml", JSON.stringify(setup));
  }

  async #holdAdminToken(user: string, token: string): Promise<void> {
    this.held.push(
      { user, kind: "admin token", credential: bearer(token) },
      { user, kind: "session", credential: await signIn(this.member, "", token) },
    );
  }

  async #holdUserCredentials(): Promise<void> {
    const { member, cluster, users } = this;
    const issue = [
      "credentials",
      `--cluster-secret-file=${cluster.secretFile}`,
      `--endpoints=${cluster.endpoints}`,
      ...users.map((user) => `--client=${user}`),
    ];
    await run([...issue, `--dir=${this.path("new")}`]);
    for (const user of users) {
      issueWithoutGeneration(cluster.secretFile, this.path("old"), user);
      const credentials: Record<Exclude<Kind, "admin token">, Credential> = {
        password: basic(user, password),
        "login token": await loginToken(member, user, password),
        session: await signIn(member, user, password),
        "provider session": await signInWith(member, this.#issuer, issuerOf(user), user),
        "provider token": bearer(this.#issuer.token({ sub: user, aud: issuerOf(user) })),
        certificate: { files: this.path(`new/${user}`) },
        "certificate of 0.4.0": { files: this.path(`old/${user}`) },
        "certificate of another CA": otherCertificate(user),
      };
      for (const [kind, credential] of Object.entries(credentials) as [Kind, Credential][]) {
        this.held.push({ user, kind, credential });
        if (!kind.endsWith("session"))
          this.#watches.push({ user, kind, delivers: await openWatch(member, credential) });
      }
    }
  }

  /** Sends a request as the holder of the secret. It must succeed. */
  async rest(method: string, path: string, body?: object | string, cluster = this.cluster): Promise<string> {
    const content =
      typeof body === "string" || body instanceof Uint8Array
        ? { body: body as string }
        : body && { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
    const response = await ask(
      cluster.members[0]!,
      `/api/v1${path}`,
      { method, ...content },
      cluster.rootTls,
    );
    const text = await response.text();
    expect(response.ok, `${path}: ${text}`).toBe(true);
    return text;
  }

  async probe({ members } = this.cluster): Promise<Probed[]> {
    const cells = [];
    for (const { credential, ...cell } of this.held)
      cells.push({ ...cell, works: await isAccepted(members[0]!, credential) });
    return cells;
  }

  async probeWatches(): Promise<Probed[]> {
    const value = crypto.randomUUID();
    await this.rest("PUT", "/kv/app/watched", value);
    return Promise.all(
      this.#watches.map(async ({ delivers, ...cell }) => ({ ...cell, works: await delivers(value) })),
    );
  }

  /** If the removed rule was the issuer's last, the issuer is removed too. */
  removeRule(user: string): Promise<string> {
    this.#withoutRule.add(user);
    const issuers = this.#issuers(this.users.filter((name) => !this.#withoutRule.has(name)));
    return this.rest("POST", "/apply", { setup: { issuers }, prune: true });
  }

  /** Resets all other users and roles to the setup file. */
  prune(user: string): Promise<string> {
    const users = this.users
      .filter((name) => name !== user)
      .map((name) => ({ name, password, roles: [name] }));
    return this.rest("POST", "/apply", { setup: { roles: this.#roles(), users }, prune: true });
  }

  async restart(cluster = this.cluster, flags: readonly string[] = []): Promise<void> {
    await this.#restartMember(cluster, cluster.members[0]!, flags);
    await this.#untilApplied(cluster);
  }

  async #restartMember(cluster: SecureCluster, member: ClusterMember, flags: readonly string[] = []) {
    await member.stop();
    await cluster.launch(member, { flags });
    await cluster.voters();
  }

  #untilApplied(cluster: SecureCluster): Promise<void> {
    return until("the setup file is applied", async () =>
      (await this.rest("GET", "/protected", undefined, cluster)).includes(`edit-${this.#edits}/`),
    );
  }

  /**
   * Restarts a majority with the edited setup file. With `isWiped`, the probed member first loses its data and is
   * repaired.
   */
  async restartWithEdit(cluster = this.cluster, { isWiped = false } = {}): Promise<void> {
    if (isWiped) await cluster.wipe(cluster.members[0]!);
    this.#writeSetup();
    for (const member of cluster.members.slice(0, majorityOf(cluster.members.length)))
      await this.#restartMember(cluster, member);
    await this.#untilApplied(cluster);
  }

  /** Takes a backup, and copies the destination to the folder `name`. */
  async backUp(name: string): Promise<void> {
    await this.cluster.succeeds("backup now");
    cpSync(this.path("backups"), this.path(name), { recursive: true });
  }

  /** Starts a single member with the same secret and files. `prepare` resolves with its additional flags. */
  async successor(
    prepare?: (member: ClusterMember) => Promise<string[]>,
  ): Promise<SecureCluster & AsyncDisposable> {
    const cluster = await newSecureCluster({ ...this.cluster.options, size: 1 });
    cpSync(this.cluster.secretFile, cluster.secretFile);
    cluster.probeTls = cluster.rootTls;
    try {
      await this.restart(cluster, await prepare?.(cluster.members[0]!));
    } catch (error) {
      await cluster.kill();
      throw error;
    }
    return Object.assign(cluster, { [Symbol.asyncDispose]: () => cluster.kill() });
  }

  /** Resolves with the command's messages. */
  migrateTo(target: SecureCluster, ...more: string[]): Promise<string> {
    const source = [
      `--from=${this.cluster.endpoints}`,
      `--cacert=${this.path("new/ca.crt")}`,
      `--cert=${this.path("new/root.crt")}`,
      `--key=${this.path("new/root.key")}`,
    ];
    return run([
      "migrate",
      "--cut-over",
      // Later tests still use the source.
      "--freeze-source=false",
      ...source,
      `--to=${target.endpoints}`,
      `--cluster-secret-file=${target.secretFile}`,
      ...more,
    ]);
  }

  /** What REST and the console say about restoring a snapshot file with its users. */
  async previews(name: string): Promise<string[]> {
    const { id } = JSON.parse(
      await this.rest("POST", "/preview-uploads", await Bun.file(this.path(name)).bytes()),
    ) as { id: string };
    const read = async () =>
      JSON.parse(await this.rest("GET", `/previews/${id}`)) as {
        state: string;
        access?: { granted: string[] };
      };
    await until("the preview is open", async () => (await read()).state === "open");
    const page = await ask(this.member, `/ui/restore/${id}/replace`, {}, this.cluster.rootTls);
    return [(await read()).access?.granted.join("\n") ?? "", (await page.text()).replaceAll("&quot;", '"')];
  }
}

function issuerOf(user: string): string {
  return user === "issuer-removed" ? user : "corp";
}
