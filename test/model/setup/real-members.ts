/** Runs the model's steps on a managed cluster of real processes, through files, flags and the REST API. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ApplyJson } from "../../../src/rest/operations/apply";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import type { Setup } from "../../../src/service/setup/setup";
import type { ClusterMember } from "../../tools/cluster";
import { runToEnd } from "../../tools/install";
import { type ManagedCluster, newManagedCluster } from "../../tools/managed-cluster";
import { RestoreClient } from "../../tools/restores";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import type { Subject, View } from "./comparison";
import { idOf, kindOf, type Objects, type Step, type Value } from "./model";
import {
  grantsOf,
  keysOf,
  passwords,
  type Permission,
  permissionsOf,
  setupOf,
  setupWithout,
  statusOf,
} from "./setups";

/** The admin token keeps working regardless of how the steps change root. */
const token = "the-admin-token-of-this-test-cluster";
const patienceMs = 60_000;

export class RealMembers implements Subject, AsyncDisposable {
  readonly #folder = scratchDir("setup-model");
  readonly #destination = scratchDir("setup-model-backups");
  readonly #flags = ["--bcrypt-cost=4", `--admin-token-file=${this.#write("token", token)}`];
  #source: Server | undefined;
  #standbyFlags: string[] = [];
  #snapshot: Blob | undefined;

  private constructor(private readonly cluster: ManagedCluster) {}

  static async create(): Promise<RealMembers> {
    return new RealMembers(await newManagedCluster({ size: 3 }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.cluster.kill(), this.#source?.kill()]);
  }

  async found(source?: Objects): Promise<void> {
    if (source !== undefined) {
      this.#source = await startKeelson({ flags: this.#flags });
      await apiOf(this.#source.url).ok("POST", "/apply", { setup: setupOf(source, this.#destination) });
      const passwordFile = this.#write("source-password", source["password root"]![0]!);
      this.#standbyFlags = [
        `--standby-of=${this.#source.url}`,
        "--standby-user=root",
        `--standby-password-file=${passwordFile}`,
      ];
    }
    await Promise.all(this.cluster.members.map((member) => this.#start(member, undefined)));
  }

  async take(step: Step, now: Objects): Promise<void> {
    switch (step.kind) {
      case "start":
        await this.cluster.members[step.member]!.stop();
        return this.#start(this.cluster.members[step.member]!, step.file);
      case "wipe":
        await this.cluster.wipe(this.cluster.members[step.member]!);
        return this.#start(this.cluster.members[step.member]!, step.file);
      case "stop":
        return void (await this.cluster.members[step.member]!.stop());
      case "change":
        return this.#change(step.name, step.value, now);
      case "apply":
        return void (await this.#apply(setupOf(step.file, this.#destination, step.prune), step.prune));
      case "backup":
        this.#snapshot = await (await this.#request("GET", "/snapshot")).blob();
        return;
      case "restore":
        return void (await this.#api.run(`${await this.#api.open(this.#snapshot)}/restore`, {
          withUsers: true,
        }));
      case "promote":
        return this.#promote(now["password root"]![0]!);
      case "certify":
      case "follow":
        throw new Error(`real members do not take the step "${step.kind}"`);
    }
  }

  async view(): Promise<View> {
    const api = this.#api;
    const { enabled } = await api.ok<{ enabled: boolean }>("GET", "/auth");
    const { roles } = await api.ok<{ roles: { name: string; permissions: Permission[] }[] }>("GET", "/roles");
    const { quotas } = await api.ok<{ quotas: { prefix: string; limits: { keys: number } }[] }>(
      "GET",
      "/quotas",
    );
    const { prefixes } = await api.ok<{ prefixes: { prefix: string }[] }>("GET", "/protected");
    const objects: Record<string, Value> = {
      authentication: [enabled ? "on" : "off"],
      ...(await this.#backups()),
      ...(await this.#users()),
      ...(await this.#issuer()),
    };
    for (const { name, permissions } of roles)
      if (name !== "root") objects[`role ${name}`] = grantsOf(permissions);
    for (const { prefix, limits } of quotas) objects[`quota ${prefix}`] = [`${limits.keys}`];
    for (const { prefix } of prefixes) objects[`protected ${prefix}`] = [];
    return { objects, certified: new Set(), statuses: await Promise.all(this.cluster.members.map(statusAt)) };
  }

  waitUntil(holds: () => Promise<boolean>): Promise<void> {
    return untilAnswered("the cluster matches the model", holds, patienceMs).catch(
      async () => void (await holds()),
    );
  }

  get #api(): RestoreClient {
    return apiOf(this.cluster.running[0]!.clientUrl);
  }

  async #start(member: ClusterMember, file: Objects | undefined): Promise<void> {
    const flags = [...this.#flags, ...this.#standbyFlags];
    if (file !== undefined)
      flags.push(`--apply-file=${this.#write(`${member.name}.yaml`, this.#yamlOf(file))}`);
    await this.cluster.launch(member, { flags });
    await member.server!.ready(patienceMs);
  }

  #yamlOf(file: Objects): string {
    const setup = setupOf(file, this.#destination);
    const users = setup.users?.map(({ password, ...user }) => ({
      ...user,
      ...(password && { passwordFile: this.#write(password, password) }),
    }));
    return Bun.YAML.stringify({ ...setup, ...(users && { users }) }, null, 2);
  }

  #write(name: string, text: string): string {
    const path = join(this.#folder, name);
    if (Bun.file(path).size === 0 || name.endsWith(".yaml")) writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  async #change(object: string, value: Value | undefined, now: Objects): Promise<void> {
    const setup = setupWithout(object);
    if (setup !== undefined) return void (await this.#apply(setup, true));
    for (const request of requestsOf(object, now[object], value)) await this.#request(...request);
  }

  async #promote(rootPassword: string): Promise<void> {
    await this.#source!.kill();
    const target = [`--to=${this.cluster.running[0]!.clientUrl}`, `--to-user=root:${rootPassword}`];
    runToEnd([...keelsonCommand(), "migrate", "--release", "--freeze-source=false", "--yes", ...target]);
    this.#standbyFlags = [];
  }

  async #apply(setup: Setup, prune: boolean, dryRun = false): Promise<ApplyJson> {
    return (await (await this.#request("POST", "/apply", { setup, prune, dryRun })).json()) as ApplyJson;
  }

  async #request(...[method, path, body]: Request): Promise<Response> {
    let answer!: Response;
    const isAvailable = async () => (answer = await this.#api.send(method, path, body)).status !== 503;
    await until("the cluster is available", isAvailable, patienceMs);
    if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${await answer.text()}`);
    return answer;
  }

  /** Checks passwords with a dry run, which works even while authentication is disabled and is not throttled. */
  async #users(): Promise<Objects> {
    const { users } = await this.#api.ok<{ users: { name: string; roles: string[] }[] }>("GET", "/users");
    const objects: Record<string, Value> = {};
    for (const { name, roles } of users)
      Object.assign(objects, { [`user ${name}`]: roles, [`password ${name}`]: [] });
    for (const password of passwords) {
      const { changes } = await this.#apply(
        { users: users.map(({ name }) => ({ name, password })) },
        false,
        true,
      );
      const others = changes.filter(({ details }) => details.some(({ field }) => field === "password"));
      for (const { name } of users)
        if (!others.some((one) => one.name === name)) objects[`password ${name}`] = [password];
    }
    return objects;
  }

  /** While backups are off, only a dry run shows the recipients. */
  async #backups(): Promise<Objects> {
    const { changes } = await this.#apply({ backup: { schedule: "off", recipients: [] } }, false, true);
    const stored = new Map(changes[0]?.details.map(({ field, before }) => [field, before]));
    const recipients = keysOf(stored.get("recipients")?.split(", ") ?? []);
    return { schedule: [stored.get("schedule") ?? "off"], recipients };
  }

  /** Only a dry run shows an issuer's rules. */
  async #issuer(): Promise<Objects> {
    const { changes } = await this.#apply(setupOf({ "issuer corp": [] }, this.#destination), false, true);
    if (changes[0]?.action === "create") return {};
    const rules = changes[0]?.details.map(({ before }) => before!.replace(/group "(.)" as "(\w*)"/, "$1:$2"));
    return { "issuer corp": rules ?? [] };
  }
}

const apiOf = (url: string): RestoreClient => new RestoreClient(url, { authorization: `Bearer ${token}` });

async function statusAt({ running, clientUrl }: ClusterMember): Promise<View["statuses"][number]> {
  if (!running) return undefined;
  const { conditions, memberId } = await apiOf(clientUrl).ok<OverviewJson>("GET", "/overview");
  const condition = conditions.find(({ name, member }) => name === "setup-file" && member === memberId);
  return condition && statusOf(condition.text);
}

type Request = [method: string, path: string, body?: object];

/** The requests that change a user, a role, a password or authentication. */
function requestsOf(object: string, before: Value | undefined, after: Value | undefined): Request[] {
  const [kind, name] = [kindOf(object), idOf(object)];
  if (object === "authentication") return [["POST", after![0] === "on" ? "/auth/enable" : "/auth/disable"]];
  if (kind === "password") return [["PUT", `/users/${name}/password`, { password: after![0] }]];
  const path = `/${kind}s/${name}`;
  if (after === undefined) return [["DELETE", path]];
  const body = kind === "user" ? { name, password: "p0" } : { name };
  const created: Request[] = before === undefined ? [["POST", `/${kind}s`, body]] : [];
  if (kind === "role")
    return [
      ...created,
      ...permissionsOf(before ?? []).map(({ prefix }): Request => [
        "DELETE",
        `${path}/permissions?prefix=${prefix}`,
      ]),
      ...permissionsOf(after).map((permission): Request => ["POST", `${path}/permissions`, permission]),
    ];
  return [
    ...created,
    ...(before ?? [])
      .filter((role) => !after.includes(role))
      .map((role): Request => ["DELETE", `${path}/roles/${role}`]),
    ...after.map((role): Request => ["PUT", `${path}/roles/${role}`]),
  ];
}
