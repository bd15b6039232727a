/** A real etcd from which the operator migrates. It has the users that the cluster's clients need afterwards. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { Permission_Type } from "../../../src/proto/gen/etcd/auth_pb";
import { Auth, KV, Lease } from "../../../src/proto/gen/etcd/rpc_pb";
import type { StoreState } from "../../check/history";
import { GrpcClient } from "../../tools/grpc-client";
import { type Server, startEtcd } from "../../tools/server";
import { utf8 } from "../workloads";
import { markedValue } from "./draw";
import { allKeys, keptPrefix, podPrefix, tenantPrefix } from "./epoch";

export class EtcdSource {
  readonly #client: GrpcClient;

  private constructor(readonly server: Server) {
    this.#client = new GrpcClient(server.url);
  }

  static async start(directory: string): Promise<EtcdSource> {
    return new EtcdSource(await startEtcd({ dataDir: join(directory, "etcd"), flags: ["--bcrypt-cost=4"] }));
  }

  /** An empty password creates a user without one. All users but the tenant get the role pod. */
  async populate(passwords: Readonly<Record<string, string>>): Promise<void> {
    const client = this.#client;
    for (const [name, prefix] of Object.entries({ tenant: tenantPrefix, pod: podPrefix })) {
      const range = { key: utf8(prefix), rangeEnd: utf8(prefix.replace(/\/$/, "0")) };
      await client.call(Auth.method.roleAdd, { name });
      await client.call(Auth.method.roleGrantPermission, {
        name,
        perm: { ...range, permType: Permission_Type.READWRITE },
      });
    }
    for (const [name, password] of Object.entries(passwords)) {
      await client.call(Auth.method.userAdd, { name, password, options: { noPassword: password === "" } });
      await client.call(Auth.method.userGrantRole, { user: name, role: name === "tenant" ? name : "pod" });
    }
    // As much incompressible data as a new cluster has, which the actions with slow links rely on.
    for (let count = 0; count < 30; count++) await this.write(randomBytes(3_000).toBase64());
  }

  /** Writes a key that must never be lost. */
  async write(padding = ""): Promise<void> {
    const key = `${keptPrefix}${crypto.randomUUID()}`;
    await this.#client.call(KV.method.put, { key: utf8(key), value: utf8(markedValue(key) + padding) });
  }

  /** Writes a key with a lease. The returned function ends the lease, as its expiry would. */
  async hold(): Promise<() => Promise<unknown>> {
    // The migrated lease must outlast the action "age", which advances the clock by more than a year.
    const { ID } = await this.#client.call(Lease.method.leaseGrant, { TTL: 10n * 365n * 86_400n });
    const key = `${keptPrefix}${crypto.randomUUID()}`;
    await this.#client.call(KV.method.put, { key: utf8(key), value: utf8(markedValue(key)), lease: ID });
    return () => this.#client.call(Lease.method.leaseRevoke, { ID });
  }

  /** Keeps writing until `work` has ended. */
  async writeDuring<Result>(work: Promise<Result>): Promise<Result> {
    const ended = work.then(() => true);
    do await this.write();
    while (!(await Promise.race([ended, Bun.sleep(150)])));
    return work;
  }

  async state(): Promise<StoreState> {
    const { header, kvs } = await this.#client.call(KV.method.range, allKeys);
    return { revision: Number(header!.revision), kvs };
  }

  async stop(): Promise<void> {
    this.#client.close();
    await this.server.stop();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client.close();
    await this.server.kill();
  }
}
