/** Simulated members that apply setups. Only bcrypt runs in real time. */
import { expect } from "bun:test";
import { Cluster, type Node } from "../../../test/sim/cluster";
import type { AuditEvent } from "../../api/audit";
import { type Caller, thisMember } from "../../api/caller";
import { PlainCall } from "../../api/plain-call";
import { type Logger, silentLogger } from "../../base/log";
import type { Member } from "../../member/member";
import { backupFlagsMethod } from "../backups/voter-flags";
import { isPassword } from "../auth/passwords";
import { changeText } from "./diff";
import { Field, jsonSource } from "./field";
import { readSetup, type Setup } from "./setup";
import { SetupService } from "./setup-service";
import { Reconciler } from "./startup/reconciler";
import { sourcesOf } from "./startup/sources";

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

const stepsMax = 3_000;

export class Scene {
  readonly audited: AuditEvent[] = [];
  /** The warnings that the members have logged, each with its fields. */
  readonly warnings: string[] = [];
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

  /**
   * Lets virtual time pass until `isDone`. It gives up silently, so that the caller's assertion shows what differs.
   */
  async until(isDone: () => boolean): Promise<void> {
    for (let step = 0; step < stepsMax && !isDone(); step++) {
      this.cluster.clock.run(100);
      await Bun.sleep(1);
    }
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

  /** Resolves with whether authentication was on when the member was allowed to serve clients. */
  async start(
    member: Member,
    given: Setup | undefined,
    { isFounder = false, flags = {} }: StartOptions = {},
  ): Promise<boolean> {
    const setup = given && validated(given);
    const onDisk = () => {
      const file = this.disks.get(member.id) ?? this.onDisk;
      return { isEdited: file !== undefined && !Bun.deepEquals(validated(file), setup) };
    };
    const log: Logger = {
      ...silentLogger,
      warn: (message, fields = {}) => this.warnings.push([message, ...Object.values(fields)].join(": ")),
    };
    const parts = { member, service: this.service(member), log, isFounder, onDisk };
    const reconcilers = sourcesOf(setup, flags).map((source) => new Reconciler(parts, source));
    for (const reconciler of reconcilers) await reconciler.allowsClients(() => {});
    // A real member answers this call once it serves clients.
    member.calls.answer(backupFlagsMethod, () => ({ isSuspended: false }));
    return member.state.auth.enabled;
  }

  async restart(node: Node, setup: Setup | undefined, options?: StartOptions): Promise<void> {
    this.cluster.crash(node);
    const member = this.cluster.open(node);
    this.cluster.clock.settle(member.ready());
    await this.settle(this.start(member, setup, options));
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

export interface StartOptions {
  readonly isFounder?: boolean;
  readonly flags?: Parameters<typeof sourcesOf>[1];
}

interface ApplyOptions {
  readonly caller?: Caller;
  readonly dryRun?: boolean;
  readonly prune?: boolean;
  readonly probe?: () => Promise<void>;
}
