/** Rolls files out to simulated members, changes the cluster by other means, and reads the members' status. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { expect } from "bun:test";
import { Cluster, type Node } from "../../../../test/sim/cluster";
import { nobody } from "../../../api/caller";
import { ownCall } from "../../../api/plain-call";
import { AuthChangeSchema } from "../../../proto/gen/keelson/command_pb";
import { passwordLogin } from "../../auth/access";
import { hashPassword } from "../../auth/passwords";
import type { Plan } from "../section";
import { scheduleOf } from "../sections/backup";
import type { Setup } from "../setup";
import { Scene, type StartOptions } from "../test-support";

export const applied = "verified: The setup file is applied.";
export const unrelatedEdit: Setup = { protectedPrefixes: ["edit/"] };

/** The member's condition as root sees it. Empty if it has none. */
export function statusOf({ member }: Node, condition = "setup-file"): string {
  const found = member!.conditions.list().find(({ name }) => name === condition);
  if (found === undefined) return "";
  const { text, remedy = "" } = found.forRoot ?? found;
  return `${found.advisory ? "warning" : found.state}: ${text} ${remedy}`;
}

/** Waits until the member's condition contains `part`. */
export async function expectStatus(
  scene: Scene,
  node: Node,
  part: string,
  condition?: string,
): Promise<void> {
  await scene.until(() => statusOf(node, condition).includes(part));
  expect(statusOf(node, condition)).toContain(part);
}

/** Waits until the status of the first member names exactly these objects. */
export function expectDiffering(scene: Scene, objects: string): Promise<void> {
  const part = objects === "" ? applied : `warning: The cluster differs from the setup file: ${objects}. `;
  return expectStatus(scene, scene.cluster.nodes[0]!, part);
}

/** Waits until the file and the flags of each running member are in effect. */
export async function expectInEffect(scene: Scene): Promise<void> {
  const waiting = (): string[] =>
    scene.cluster.nodes
      .flatMap((node) => (node.member ? [statusOf(node), statusOf(node, "backup-flags")] : []))
      .filter((status) => !/^$|^verified|^\w+: The cluster differs/.test(status));
  await scene.until(() => waiting().length === 0);
  expect(waiting()).toEqual([]);
}

export async function startAll(
  scene: Scene,
  setup: Setup | undefined,
  options?: StartOptions,
): Promise<void> {
  await scene.settle(Promise.all(scene.cluster.running().map((one) => scene.start(one, setup, options))));
  await expectInEffect(scene);
}

/** One member is enough for the tests of what a file changes. */
export const singleMember = (): Scene => new Scene(new Cluster(1).start());

export async function startedWith(setup: Setup | undefined, options?: StartOptions): Promise<Scene> {
  const scene = singleMember();
  await startAll(scene, setup, options);
  return scene;
}

export async function threeWith(setup: Setup | undefined): Promise<[Scene, Node, Node, Node]> {
  const scene = new Scene();
  await startAll(scene, setup);
  return [scene, ...(scene.cluster.nodes as [Node, Node, Node])];
}

/** Restarts one member after another. */
export async function rollOut(scene: Scene, setup: Setup | undefined, options?: StartOptions): Promise<void> {
  for (const node of scene.cluster.nodes) await scene.restart(node, setup, options);
  await expectInEffect(scene);
}

/** Also fails if the cluster has an object that `setup` does not list. */
export async function expectCluster(scene: Scene, setup: Setup): Promise<void> {
  const whole = { roles: [], users: [], issuers: [], protectedPrefixes: [], quotas: [], ...setup };
  expect(await scene.apply(whole, { dryRun: true, prune: true })).toEqual([]);
}

type AuthChange = NonNullable<MessageInitShape<typeof AuthChangeSchema>["change"]>;

/** Changes users or roles through etcd's API. */
export async function ctl(scene: Scene, change: AuthChange): Promise<void> {
  const value = create(AuthChangeSchema, { change });
  const { member } = scene;
  const caller = member.state.auth.enabled ? passwordLogin(member.state, "root") : nobody;
  await scene.settle(member.write({ case: "auth", value }, "auth", { caller }));
}

export async function changePassword(scene: Scene, name: string, password: string): Promise<void> {
  const hashedPassword = btoa(await hashPassword(password, 4));
  await ctl(scene, { case: "userChangePassword", value: { name, hashedPassword } });
}

export async function writeRecords(scene: Scene, fill: (plan: Plan) => void): Promise<void> {
  const options = { dryRun: false, prune: false };
  await scene.settle(scene.service(scene.member).commit(options, ownCall, async (plan) => fill(plan)));
}

/** The rules of all issuers, each as GROUP:USER. */
export function rulesIn({ member }: Scene): string {
  const rules = member.state.auth.issuers.flatMap((issuer) => issuer.rules);
  return rules.map(({ value, user }) => `${value}:${user}`).join(" ");
}

/** `--backup-schedule` with a destination, and `--backup-recipient`. */
export function flagsWith(schedule: string | undefined, backupRecipients?: string[]): StartOptions {
  const backupSchedule = schedule && (scheduleOf({ schedule, to: ["/backups"] }) ?? "off");
  return {
    flags: { ...(backupSchedule && { backupSchedule }), ...(backupRecipients && { backupRecipients }) },
  };
}
