/** The etcd that a standby follows. It has TLS, users, short-lived tokens and a client that keeps writing. */
import { randomBytes } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { SeededRng } from "../../../../src/base/rng";
import { Auth, KV, Lease } from "../../../../src/proto/gen/etcd/rpc_pb";
import { TestCa } from "../../../../src/transport/tls/test-support";
import { KvTimeline } from "../../../check/kv-state";
import { ensureEtcd } from "../../../tools/etcd";
import { GrpcClient, type Identity } from "../../../tools/grpc-client";
import { runToEnd } from "../../../tools/install";
import { Server } from "../../../tools/server";
import { Auditor } from "../../auditor";
import { Network } from "../../network";
import { utf8 } from "../../workloads";
import { markedValue } from "../draw";
import type { Journal } from "../journal";
import { newName } from "../scratch";
import { newSecret } from "../secrets";
import type { History } from "./observer";

export class FollowedEtcd implements History {
  readonly auditor = new Auditor();
  readonly url: string;
  /** The standby connects through a forwarder, which listens only while etcd runs. */
  readonly linkUrl: string;
  server: Server | undefined;
  /** Replaces the pinned etcd at the next start. */
  executable: string | undefined;
  /** The revision of the last acknowledged write. */
  acknowledged = 1;
  /** The password of the user standby. */
  password = newSecret();
  readonly #root: { tls?: NonNullable<Identity["tls"]> } = {};
  #network: Network | undefined;
  #isLinkSlow = false;
  #ca!: TestCa;
  #client: GrpcClient | undefined;
  #writer: Promise<void> | undefined;
  #isWriting = false;

  constructor(
    private readonly journal: Journal,
    private readonly directory: string,
    private readonly ports: { readonly client: number; readonly peer: number; readonly link: number },
    private readonly rng: SeededRng,
  ) {
    this.url = `https://127.0.0.1:${ports.client}`;
    this.linkUrl = `https://127.0.0.1:${ports.link}`;
    writeFileSync(this.#file("jwt.key"), newSecret());
    this.replaceCa();
    this.renewStandbyFiles();
  }

  #file(name: string): string {
    return join(this.directory, name);
  }

  /** Call this while etcd is stopped. */
  replaceCa(): void {
    this.#ca = new TestCa(this.directory, newName("ca"));
    this.#ca.issue("server");
    const { certFile, keyFile } = this.#ca.issue("root");
    this.#root.tls = {
      ca: readFileSync(this.#ca.caFile),
      cert: readFileSync(certFile),
      key: readFileSync(keyFile),
    };
  }

  renewStandbyFiles(): void {
    writeFileSync(this.#file("standby-ca.crt"), this.#ca.certificate);
    writeFileSync(this.#file("password"), this.password, { mode: 0o600 });
    for (const name of ["standby", "nobody"]) this.#ca.issue(name);
  }

  /** With a password, the certificate names no user, so that it cannot make up for an expired token. */
  standbyFlags(usesPassword: boolean): string[] {
    const pair = this.#file(usesPassword ? "nobody" : "standby");
    return [
      `--standby-of=${this.linkUrl}`,
      `--standby-cacert=${this.#file("standby-ca.crt")}`,
      `--standby-cert=${pair}.crt`,
      `--standby-key=${pair}.key`,
      ...(usesPassword
        ? ["--standby-user=standby", `--standby-password-file=${this.#file("password")}`]
        : []),
    ];
  }

  get rootFlags(): string[] {
    return [
      `--cacert=${this.#ca.caFile}`,
      `--cert=${this.#file("root.crt")}`,
      `--key=${this.#file("root.key")}`,
    ];
  }

  /** These never change, so a restored or wiped etcd keeps its cluster ID. */
  get #memberFlags(): string[] {
    const peer = `http://127.0.0.1:${this.ports.peer}`;
    return [
      `--data-dir=${this.#file("etcd")}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=default=${peer}`,
    ];
  }

  async start(): Promise<void> {
    this.journal.note("start etcd");
    const command = [
      this.executable ?? (await ensureEtcd()).etcd,
      ...this.#memberFlags,
      `--listen-peer-urls=http://127.0.0.1:${this.ports.peer}`,
      `--listen-client-urls=${this.url}`,
      `--advertise-client-urls=${this.url}`,
      `--cert-file=${this.#file("server.crt")}`,
      `--key-file=${this.#file("server.key")}`,
      `--trusted-ca-file=${this.#ca.caFile}`,
      "--client-cert-auth",
      `--auth-token=jwt,priv-key=${this.#file("jwt.key")},sign-method=HS256,ttl=8s`,
      "--bcrypt-cost=4",
      "--log-level=warn",
    ];
    this.server = new Server(
      "etcd",
      command,
      this.ports.client,
      this.#file("etcd"),
      this.#file("etcd.log"),
      {},
    );
    await this.journal.until("etcd serves", () => this.revision());
    this.#network = new Network();
    await this.#network.forward("etcd", () => this.ports.client, "standby", this.ports.link);
    if (this.#isLinkSlow) this.slowLink();
  }

  /** Limits the link to 4 Mbit/s and adds 40 ms to each round trip, for the rest of the seed. */
  slowLink(): void {
    this.#isLinkSlow = true;
    this.#network!.slow("etcd", "standby", 40, 500_000);
  }

  async stop(how: "stop" | "kill" = "kill"): Promise<void> {
    this.journal.note(`${how} etcd`);
    await this.server?.[how]();
    this.#network?.close();
  }

  /** One attempt, as root unless there is a `token`. */
  call<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    token?: string,
  ): Promise<MessageShape<Output>> {
    if (this.#client?.leaving !== false) {
      this.#client?.close();
      this.#client = new GrpcClient(this.url, this.#root);
    }
    return this.#client.call(method, request, { metadata: token === undefined ? {} : { token } });
  }

  async revision(): Promise<number> {
    return Number((await this.call(KV.method.range, { key: utf8("none") })).header!.revision);
  }

  async enableAuthentication(): Promise<void> {
    await this.call(Auth.method.roleAdd, { name: "root" });
    for (const name of ["root", "standby"]) {
      await this.call(Auth.method.userAdd, { name, password: this.password });
      await this.call(Auth.method.userGrantRole, { user: name, role: "root" });
    }
    await this.call(Auth.method.authEnable, {});
  }

  /** Puts and deletes keys, some of them with a lease. */
  async write(times = 1): Promise<void> {
    for (let left = times; left > 0; left--) {
      const [name, kind] = [`key/${this.rng.below(200)}`, this.rng.below(20)];
      const lease = kind === 0 ? (await this.call(Lease.method.leaseGrant, { TTL: 3_600n })).ID : 0n;
      const { header } = await (kind < 17
        ? this.call(KV.method.put, { key: utf8(name), value: utf8(markedValue(newName("value"))), lease })
        : this.call(KV.method.deleteRange, { key: utf8(name), rangeEnd: utf8(`${name}3`) }));
      this.acknowledged = Math.max(this.acknowledged, Number(header!.revision));
    }
  }

  /** Overwrites one key with values that do not compress much, and leaves the last one. */
  async writeLarge(times: number, valueBytes: number): Promise<void> {
    for (let left = times; left > 0; left--) {
      const value = utf8(randomBytes(valueBytes).toString("base64").slice(0, valueBytes));
      const { header } = await this.call(KV.method.put, { key: utf8("large"), value });
      this.acknowledged = Math.max(this.acknowledged, Number(header!.revision));
    }
  }

  startWriter(): void {
    this.#isWriting = true;
    this.#writer = (async () => {
      // Writes fail while etcd is stopped or frozen.
      while (this.#isWriting) await Promise.allSettled([this.write(), Bun.sleep(50)]);
    })();
  }

  async stopWriter(): Promise<void> {
    this.#isWriting = false;
    await this.#writer;
  }

  record(): void {
    this.auditor.follow({ member: "etcd", url: this.url, identity: this.#root });
  }

  /** Waits until the history has the current revision, and returns that. */
  async recorded(): Promise<number> {
    const revision = await this.revision();
    await this.journal.until(
      "etcd's watch has delivered all changes",
      () => this.auditor.through >= revision,
    );
    return revision;
  }

  timeline(): KvTimeline {
    return new KvTimeline(this.auditor.log);
  }

  async saveSnapshot(): Promise<void> {
    const { etcdctl } = await ensureEtcd();
    runToEnd([
      etcdctl,
      `--endpoints=${this.url}`,
      ...this.rootFlags,
      "snapshot",
      "save",
      this.#file("etcd.db"),
    ]);
  }

  /** Ends the recorded history, and deletes the data. */
  async destroy(): Promise<void> {
    await this.stopWriter();
    await this.recorded();
    await this.auditor.stop();
    await this.stop();
    rmSync(this.#file("etcd"), { recursive: true });
  }

  async restoreSnapshot(flags: readonly string[]): Promise<void> {
    const { etcdutl } = await ensureEtcd();
    runToEnd([etcdutl, "snapshot", "restore", this.#file("etcd.db"), ...this.#memberFlags, ...flags]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await Promise.all([this.stopWriter(), this.auditor.stop()]);
    this.#client?.close();
  }
}
