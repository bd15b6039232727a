/** Runs the model's steps on a simulated cluster, whose members run the production code. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { AuthChangeSchema, StandbyChangeSchema } from "../../../src/proto/gen/keelson/command_pb";
import { hashPassword, isPassword } from "../../../src/service/auth/passwords";
import { storedPrefixes } from "../../../src/service/setup/sections/protected-prefixes";
import { permissionOf } from "../../../src/service/setup/sections/roles";
import { Scene } from "../../../src/service/setup/test-support";
import { storedRecipients, storedSchedule } from "../../../src/state/backup-records";
import { type Node, peerUrl } from "../../sim/cluster";
import { loggedIn } from "../../sim/users";
import type { Subject, View } from "./comparison";
import { idOf, kindOf, type Objects, type Step, type Value } from "./model";
import { grantsOf, keysOf, passwords, permissionsOf, setupOf, setupWithout, statusOf } from "./setups";

type AuthChange = NonNullable<MessageInitShape<typeof AuthChangeSchema>["change"]>;
type StandbyChange = NonNullable<MessageInitShape<typeof StandbyChangeSchema>["change"]>;

const destination = "/backups";
const patienceMs = 30_000;

export class SimulatedMembers implements Subject {
  readonly #scene = new Scene();
  readonly #nodes = [...this.#scene.cluster.nodes];
  /** The generation in each user's certificate. */
  readonly #certificates = new Map<string, number>();
  readonly #passwordsByHash = new Map<string, Value>([["", []]]);
  #backup: { readonly bytes: Uint8Array; readonly revision: number } | undefined;

  async found(source?: Objects): Promise<void> {
    for (const node of this.#nodes) await this.#serve(node, undefined);
    if (source !== undefined) await this.#follow(source);
  }

  async take(step: Step, now: Objects): Promise<void> {
    const scene = this.#scene;
    switch (step.kind) {
      case "start":
        scene.cluster.crash(this.#nodes[step.member]!);
        scene.cluster.open(this.#nodes[step.member]!);
        return this.#serve(this.#nodes[step.member]!, step.file);
      case "wipe":
        this.#nodes[step.member] = this.#replace(this.#nodes[step.member]!);
        return this.#serve(this.#nodes[step.member]!, step.file);
      case "stop":
        scene.cluster.crash(this.#nodes[step.member]!);
        return void scene.cluster.leader();
      case "change":
        return this.#change(step.name, step.value, now);
      case "apply":
        return void (await scene.apply(setupOf(step.file, destination, step.prune), { prune: step.prune }));
      case "certify":
        return void this.#certificates.set(step.user, scene.member.state.auth.generationOf(step.user));
      case "backup":
        scene.member.state.flush();
        this.#backup = {
          bytes: scene.member.state.database.serialize(),
          revision: scene.member.state.revision,
        };
        return;
      case "restore":
        return this.#restore();
      case "follow":
        return this.#follow(step.source);
      case "promote":
        await this.#send({ case: "takeOver", value: { run: "a" } });
        return this.#send({ case: "release", value: { run: "a", revision: 100n } });
    }
  }

  async view(): Promise<View> {
    const { state } = this.#scene.member;
    const { auth, namedRecords } = state;
    const objects: Record<string, Value> = {
      authentication: [auth.enabled ? "on" : "off"],
      schedule: [storedSchedule(namedRecords)?.schedule?.when ?? "off"],
      recipients: keysOf(storedRecipients(namedRecords)),
    };
    for (const name of auth.roleNames().filter((one) => one !== "root"))
      objects[`role ${name}`] = grantsOf(
        auth.permissionsOf(name)!.map(({ key, permType }) => ({
          prefix: Buffer.from(key).toString(),
          access: (["read", "write", "readwrite"] as const)[permType]!,
        })),
      );
    for (const { name, rules } of auth.issuers)
      objects[`issuer ${name}`] = rules.map(({ value, user }) => `${value}:${user}`);
    for (const { target, limits } of state.quotas.all()) objects[`quota ${target.name}`] = [`${limits.keys}`];
    for (const { name } of storedPrefixes(state)) objects[`protected ${name}`] = [];
    const certified = [...this.#certificates].filter(
      ([commonName, generation]) => !auth.isRevoked({ commonName, generation }),
    );
    const statuses = this.#nodes.map(({ member }) => {
      const condition = member?.conditions.list().find(({ name }) => name === "setup-file");
      return condition && statusOf((condition.forRoot ?? condition).text);
    });
    for (const [name, user] of auth.userNames().map((one) => [one, auth.user(one)!] as const)) {
      objects[`user ${name}`] = user.roles;
      objects[`password ${name}`] = await this.#passwordOf(user.password);
    }
    return { objects, certified: new Set(certified.map(([name]) => name)), statuses };
  }

  async waitUntil(holds: () => Promise<boolean>): Promise<void> {
    for (const endMs = performance.now() + patienceMs; !(await holds()) && performance.now() < endMs;) {
      this.#scene.cluster.clock.run(100);
      await Bun.sleep(1);
    }
  }

  async #serve({ member }: Node, file: Objects | undefined): Promise<void> {
    const scene = this.#scene;
    await scene.settle(member!.ready());
    const serving = scene.start(member!, file && setupOf(file, destination));
    await this.waitUntil(async () => Bun.peek.status(serving) !== "pending");
    if (Bun.peek.status(serving) === "pending") throw new Error("the member does not serve clients");
    await serving;
  }

  /** Removes the member that lost its data and adds a new one, as managed mode does. */
  #replace(node: Node): Node {
    const { cluster } = this.#scene;
    cluster.loseDisk(node);
    const leader = cluster.leader();
    const name = `m${cluster.nodes.length + 1}`;
    // A leader accepts membership changes only after it has been connected to the members for a while.
    cluster.clock.run(6_000);
    const lost = leader.state.cluster.members().find((one) => one.name === node.name)!;
    cluster.clock.settle(leader.membership.remove(lost.ID));
    const { id, members } = cluster.clock.settle(
      leader.membership.add({ peerUrls: [peerUrl(name)], isLearner: true }),
    );
    const peers = members
      .filter(({ ID }) => ID !== id)
      .map(({ ID, peerURLs }) => ({ id: ID, peerUrls: peerURLs }));
    const joined = cluster.join(name, {
      clusterId: leader.clusterId,
      memberId: id,
      name,
      members: peers,
      promote: false,
    });
    cluster.clock.settle(joined.member!.ready());
    cluster.clock.run(1_000);
    cluster.clock.settle(leader.membership.promote(id));
    return joined;
  }

  async #change(name: string, value: Value | undefined, now: Objects): Promise<void> {
    const scene = this.#scene;
    const setup = setupWithout(name);
    if (setup !== undefined) return void (await scene.apply(setup, { prune: true }));
    for (const change of await authChangesOf(name, now[name], value)) {
      const command = { case: "auth", value: create(AuthChangeSchema, { change }) } as const;
      await scene.settle(scene.member.write(command, "auth", { caller: loggedIn(scene.member, "root") }));
    }
  }

  async #restore(): Promise<void> {
    const scene = this.#scene;
    const { bytes, revision } = this.#backup!;
    const path = `/data/preview-${scene.member.state.appliedIndex}`;
    const file = scene.cluster.node(scene.member.id).world.disk.open(path, "create");
    file.write(0, bytes);
    file.close();
    const sha256 = Bun.SHA256.hash(bytes, "hex");
    const request = {
      source: "backup",
      snapshotRevision: revision,
      bytes: bytes.length,
      sha256,
      withUsers: true,
    };
    const { coordinator } = scene.member.storage.restore;
    await scene.settle(
      coordinator.replace(path, request, {
        caller: loggedIn(scene.member, "root"),
        canceled: false,
        progress() {},
      }),
    );
    this.#certificates.clear();
  }

  async #follow(source: Objects): Promise<void> {
    const { users = [], roles = [] } = setupOf(source, destination);
    const hashes = await Promise.all(users.map(({ password }) => password && hashPassword(password, 4)));
    const auth = {
      enabled: true,
      revision: this.#scene.member.state.auth.revision + 1n,
      users: users.map(({ name, roles: held = [], noPassword = false }, at) => ({
        name: Buffer.from(name),
        password: Buffer.from(hashes[at] ?? ""),
        roles: held,
        options: { noPassword },
      })),
      roles: roles.map(({ name, permissions = [] }) => ({
        name: Buffer.from(name),
        keyPermission: permissions.map(permissionOf),
      })),
    };
    const access = { version: "1", revision: 1, isEnabled: true, hasUsers: true, verifiedUsers: [] };
    await this.#send({ case: "begin", value: true });
    await this.#send({ case: "findings", value: { json: JSON.stringify({ access }), auth } });
    await this.#send({ case: "confirmedUntilMs", value: 1n });
  }

  async #send(change: StandbyChange): Promise<void> {
    const value = create(StandbyChangeSchema, { change });
    await this.#scene.settle(this.#scene.member.propose({ case: "standby", value }));
  }

  async #passwordOf(hash: Uint8Array): Promise<Value> {
    const text = Buffer.from(hash).toString();
    for (const password of passwords)
      if (!this.#passwordsByHash.has(text) && (await isPassword(password, hash)))
        this.#passwordsByHash.set(text, [password]);
    return this.#passwordsByHash.get(text) ?? [text];
  }
}

/** The requests of `ctl` that change a user, a role, a password or authentication. */
async function authChangesOf(
  object: string,
  before: Value | undefined,
  after: Value | undefined,
): Promise<AuthChange[]> {
  const name = idOf(object);
  const hashed = async (password: string) => ({
    name,
    hashedPassword: btoa(await hashPassword(password, 4)),
  });
  if (object === "authentication") return [{ case: after![0] === "on" ? "enable" : "disable", value: {} }];
  if (kindOf(object) === "password") return [{ case: "userChangePassword", value: await hashed(after![0]!) }];
  if (kindOf(object) === "role") return roleChangesOf(name, before, after);
  if (after === undefined) return [{ case: "userDelete", value: { name } }];
  const revoked = (before ?? []).filter((role) => !after.includes(role));
  return [
    ...(before === undefined ? [{ case: "userAdd", value: await hashed("p0") } as const] : []),
    ...revoked.map((role) => ({ case: "userRevokeRole", value: { name, role } }) as const),
    ...after.map((role) => ({ case: "userGrantRole", value: { user: name, role } }) as const),
  ];
}

function roleChangesOf(name: string, before: Value | undefined, after: Value | undefined): AuthChange[] {
  if (after === undefined) return [{ case: "roleDelete", value: { role: name } }];
  const [revoked, granted] = [before ?? [], after].map((grants) => permissionsOf(grants).map(permissionOf));
  return [
    ...(before === undefined ? [{ case: "roleAdd", value: { name } } as const] : []),
    ...revoked!.map(
      ({ key, rangeEnd }) =>
        ({ case: "roleRevokePermission", value: { role: name, key, rangeEnd } }) as const,
    ),
    ...granted!.map((perm) => ({ case: "roleGrantPermission", value: { name, perm } }) as const),
  ];
}
