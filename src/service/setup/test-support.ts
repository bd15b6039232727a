/** Simulated members that apply setups. Only bcrypt runs in real time. */
import { expect } from "bun:test";
import { Cluster, type Node } from "../../../test/sim/cluster";
import type { AuditEvent } from "../../api/audit";
import { type Caller, thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { silentLogger } from "../../base/log";
import type { Member } from "../../member/member";
import type { Lineage } from "../../state/lineage";
import { appliedFilesKind, appliedFilesName } from "../../state/setup";
import { isPassword } from "../auth/passwords";
import { changeText } from "./diff";
import { Field, jsonSource } from "./field";
import type { Plan } from "./section";
import { readSetup, type Setup } from "./setup";
import { SetupService } from "./setup-service";
import { StartupApply } from "./startup";

export const setupWith = (rootPassword: string, more: Setup = {}): Setup => ({
  authentication: true,
  roles: [{ name: "web", permissions: [{ prefix: "web/", access: "read" }] }],
  users: [
    { name: "root", password: rootPassword },
    { name: "web", password: "web's", roles: ["web"] },
  ],
  protectedPrefixes: ["web/"],
  backup: { schedule: "1h", to: ["/backups"] },
  ...more,
});
export const validated = (setup: Setup): Setup => readSetup(new Field(jsonSource, setup), undefined);

/** Each rule is written as GROUP:USER. */
export function issuerWith(rules: string, name = "corp"): NonNullable<Setup["issuers"]>[number] {
  const listed = rules.split(" ").map((one) => ({ group: one[0]!, user: one.slice(2) }));
  return { name, url: "https://login.example.com", audience: "keelson", rules: listed };
}

export class Scene {
  readonly audited: AuditEvent[] = [];
  /** The file that all members see on their disk. */
  onDisk: Setup | undefined;
  /** Takes precedence over `onDisk` for the member with this id. */
  readonly disks = new Map<bigint, Setup>();
  readonly #services = new Map<Member, SetupService>();

  constructor(readonly cluster = new Cluster(3).start()) {}

  get member(): Member {
    return this.cluster.running()[0]!;
  }

  /** Lets virtual time pass. Resolves with "pending" if `promise` has not settled after `withinMs`. */
  async settle<Value>(promise: Promise<Value>, withinMs = Infinity): Promise<Value | "pending"> {
    const settled = Promise.allSettled([promise]);
    for (let passedMs = 0; Bun.peek.status(promise) === "pending"; passedMs += 20) {
      if (passedMs >= withinMs) return "pending";
      this.cluster.clock.run(20);
      await (withinMs === Infinity ? Bun.sleep(1) : new Promise((resolve) => setImmediate(resolve)));
    }
    await settled;
    this.cluster.clock.run(300);
    return promise;
  }

  service(member: Member): SetupService {
    const service =
      this.#services.get(member) ??
      new SetupService({ member, audit: { record: (_, event) => this.audited.push(event) }, bcryptCost: 4 });
    this.#services.set(member, service);
    return service;
  }

  async apply(setup: Setup, { caller = thisMember, ...options }: ApplyOptions = {}): Promise<string[]> {
    const all = { dryRun: false, prune: false, probe: async () => {}, ...options };
    const outcome = await this.settle(
      this.service(this.member).apply(validated(setup), all, new PlainCall(caller)),
    );
    return outcome === "pending" ? expect.unreachable() : outcome.changes.map(changeText);
  }

  /** Resolves with the warnings of a dry run on the first running member. */
  async warningsOf(setup: Setup): Promise<readonly string[]> {
    const service = this.service(this.member);
    const options = { dryRun: true, prune: false, probe: async () => {} };
    const outcome = await this.settle(service.apply(validated(setup), options, new PlainCall(thisMember)));
    return outcome === "pending" ? expect.unreachable() : (outcome.warnings ?? []);
  }

  /** Resolves with whether authentication was on when the member was allowed to serve clients. */
  async start(member: Member, setup: Setup): Promise<boolean> {
    const parts = {
      member,
      service: this.service(member),
      log: silentLogger,
      path: "f",
      onDisk: () => ({ setup: this.disks.get(member.id) ?? this.onDisk }),
      setup: validated(setup),
    };
    await new StartupApply(parts).allowsClients(() => {});
    return member.state.auth.enabled;
  }

  async restart(node: Node, setup: Setup): Promise<void> {
    this.cluster.crash(node);
    const member = this.cluster.open(node);
    await this.settle(member.ready().then(() => this.start(member, setup)));
  }

  /** Replaces the record of the members' files. */
  async rewriteVersions(value: Record<string, string> | undefined): Promise<void> {
    const fill = async (plan: Plan) => plan.record(appliedFilesKind, appliedFilesName, value);
    const options = { dryRun: false, prune: false };
    await this.settle(this.service(this.member).commit(options, new PlainCall(thisMember), fill));
  }

  /** As after a recovery: no member has started with a file yet, and only the baseline is left. */
  async forgetVersions(): Promise<void> {
    for (const node of this.cluster.nodes) {
      this.cluster.crash(node);
      await this.settle(this.cluster.open(node).ready());
    }
    await this.rewriteVersions(undefined);
  }

  hasRootPassword(password: string): Promise<boolean> {
    return isPassword(password, this.member.state.auth.user("root")!.password);
  }

  /** Changes with every write to users, roles or records. */
  get versions(): string {
    const { auth, namedRecords } = this.member.state;
    return `${auth.enabled} ${auth.revision} ${namedRecords.version}`;
  }
}

/** Waits until the member's condition, as root sees it, contains `part`. */
export async function expectStatus(
  scene: Scene,
  { member }: Node,
  part: string,
  condition = "setup-file",
): Promise<void> {
  const status = (): string => {
    const found = member!.conditions.list().find(({ name }) => name === condition)!;
    const { text, remedy = "" } = found.forRoot ?? found;
    return `${found.advisory ? "warning" : found.state}: ${text} ${remedy}`;
  };
  for (let step = 0; step < 500 && !status().includes(part); step++) await scene.settle(Bun.sleep(1));
  expect(status()).toContain(part);
}

export async function startWithLineage(
  scene: Scene,
  { member }: Node,
  lineage: Lineage | undefined,
  setup: Setup,
): Promise<void> {
  Object.defineProperty(member!.state, "lineage", { value: lineage });
  await scene.settle(scene.start(member!, setup));
}

interface ApplyOptions {
  readonly caller?: Caller;
  readonly dryRun?: boolean;
  readonly prune?: boolean;
  readonly probe?: () => Promise<void>;
}
