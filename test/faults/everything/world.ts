/** Everything that one seed runs: the cluster, its clients, the faults and the checks. Actions work on this. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { SeededRng } from "../../../src/base/rng";
import { KV, Maintenance } from "../../../src/proto/gen/etcd/rpc_pb";
import type { StoreState } from "../../check/history";
import { compareMembers } from "../../check/members";
import { Calendar } from "../../tools/calendar";
import type { ClusterMember } from "../../tools/cluster";
import { GrpcClient } from "../../tools/grpc-client";
import type { Builds } from "./builds";
import { Alarms, type WatchedCondition } from "./checks/alarms";
import { Anonymous } from "./checks/anonymous";
import { BackupAge } from "./checks/backup-age";
import { OutsideText } from "./checks/outside-text";
import { PlainData } from "./checks/plain-data";
import { Pod } from "./checks/pod";
import { Restorable } from "./checks/restorable";
import { Tenant, tenantQuota } from "./checks/tenant";
import { Destinations } from "./destinations";
import { pick } from "./draw";
import { allKeys, Epoch, podPrefix, tenantPrefix } from "./epoch";
import type { Journal } from "./journal";
import { Members, secureUrl } from "./members";
import { Operator } from "./operator";
import { Collector } from "./outside/collector";
import { newOutside, type Outside } from "./outside/trouble";
import { Schedule } from "./schedule";
import { type MasterKeyKind, masterKeyKinds, Secrets } from "./secrets";
import { Weather } from "./weather";

export interface Action {
  /** Set if the action arranges its own faults, or its outcome is defined only without others. */
  readonly isCalm?: true;
  /** The master key that saves the action a rotation, if it is the first one of a seed. */
  readonly masterKey?: MasterKeyKind;
  /** The conditions that the action gives a real cause to fail. */
  readonly mayFail?: readonly WatchedCondition[];
  run(world: World): Promise<void>;
  /** The actions that run next, however late it is. */
  followedBy?(world: World): readonly string[];
}

export interface Standby {
  /** It has or will copy this revision. A client that kept compacting beyond it would cause a gap during every copy. */
  readonly revision: number;
  whileStopped(work: () => Promise<void>): Promise<void>;
  checkAfter(action: Action): Promise<void>;
}

export class World {
  /** For the choices of actions only. The other parts have their own, so that their timing does not affect these. */
  readonly rng: SeededRng;
  readonly calendar: Calendar;
  readonly outside: Outside;
  readonly secrets: Secrets;
  readonly destinations: Destinations;
  readonly collector: Collector;
  readonly members: Members;
  readonly operator: Operator;
  readonly schedule: Schedule;
  readonly weather: Weather;
  readonly alarms: Alarms;
  readonly anonymous: Anonymous;
  readonly plainData: PlainData;
  readonly restorable: Restorable;
  readonly tenant: Tenant;
  readonly pod: Pod;
  readonly backupAge: BackupAge;
  readonly outsideText: OutsideText;
  readonly epochs: Epoch[] = [];
  /** What actions have started, and need until the seed ends. */
  readonly resources = new AsyncDisposableStack();
  /** What actions do once more after all others, in calm weather. */
  readonly lastSteps: (() => Promise<void>)[] = [];
  /** Set once the cluster is the source of a standby. */
  standby: Standby | undefined;

  constructor(
    readonly directory: string,
    readonly journal: Journal,
    readonly seed: number,
    builds: Builds,
  ) {
    const rngFor = (stream: number): SeededRng => new SeededRng(seed).fork(stream);
    this.rng = rngFor(1);
    const calendar = (this.calendar = new Calendar(directory));
    const outside = (this.outside = newOutside(journal, rngFor(8)));
    const secrets = (this.secrets = new Secrets(join(directory, "secrets"), calendar, outside));
    const destinations = (this.destinations = new Destinations(directory, secrets, outside));
    const collector = (this.collector = new Collector(outside["trace collector"], journal, secrets));
    const members = (this.members = new Members(
      directory,
      journal,
      secrets,
      destinations,
      collector,
      calendar,
      builds,
    ));
    const operator = (this.operator = new Operator(
      directory,
      journal,
      members,
      secrets,
      calendar,
      rngFor(2),
    ));
    // A frequent backup would soon hide a broken chain, so only some seeds have one.
    const schedule = (this.schedule = new Schedule(
      journal,
      operator,
      destinations,
      calendar,
      seed % 3 === 0 ? "15s" : "24h",
      seed % 2 === 0,
    ));
    this.weather = new Weather(journal, members, secrets, outside, rngFor(3), rngFor(9));
    this.alarms = new Alarms(journal, members, operator);
    this.anonymous = new Anonymous(journal, members, rngFor(4));
    this.plainData = new PlainData(journal, members, operator, destinations, schedule);
    this.restorable = new Restorable(
      directory,
      journal,
      calendar,
      operator,
      destinations,
      schedule,
      this.epochs,
      rngFor(5),
    );
    this.tenant = new Tenant(journal, members, secrets, rngFor(6));
    this.pod = new Pod(journal, members, this.anonymous, calendar, outside["identity provider"], rngFor(7));
    this.backupAge = new BackupAge(journal, calendar, destinations, schedule, this.restorable, this.epochs);
    this.outsideText = new OutsideText(journal, members, this.anonymous, this.pod, rngFor(10));
  }

  get epoch(): Epoch {
    return this.epochs.at(-1)!;
  }

  /** Starts three members with every feature enabled. */
  async start(masterKey = pick(this.rng, masterKeyKinds)): Promise<void> {
    const { secrets, members, operator } = this;
    secrets.masterKey = await secrets.newMasterKey(masterKey);
    const ageKey = secrets.newAgeKey();
    await members.create();
    await members.launchAll(members.serving);
    await operator.converged();
    await operator.send("POST", "/apply", {
      setup: {
        roles: [
          { name: "tenant", permissions: [{ prefix: tenantPrefix, access: "readwrite" }] },
          { name: "pod", permissions: [{ prefix: podPrefix, access: "readwrite" }] },
        ],
        users: [
          { name: "root", noPassword: true, roles: ["root"] },
          { name: "tenant", password: secrets.tenantPassword, roles: ["tenant"] },
          { name: "pod", noPassword: true, roles: ["pod"] },
        ],
        issuers: [this.pod.issuer],
        quotas: [{ prefix: tenantPrefix, ...tenantQuota }],
        authentication: true,
      },
    });
    await operator.send("PUT", "/label", { name: "everything", color: "purple" });
    await this.openEpoch();
    // Enough incompressible data for a transfer over a slow link to take several seconds.
    await this.epoch.write(members.serving[0]!, randomBytes(90_000).toBase64());
    await this.schedule.set([ageKey]);
    await this.settle();
    this.anonymous.start();
  }

  /** Waits until the cluster is complete, and checks that each member has all acknowledged writes. */
  async settle(): Promise<void> {
    this.anonymous.listed = await this.operator.converged();
    for (const member of this.members.serving) await this.epoch.checkKept(member);
  }

  #ask<Answer>(
    member: ClusterMember,
    what: string,
    ask: (client: GrpcClient) => Promise<Answer>,
  ): Promise<Answer> {
    return this.journal.until(`${member.name} returns ${what}`, async () => {
      const client = new GrpcClient(secureUrl(member), this.secrets.root);
      return ask(client).finally(() => client.close());
    });
  }

  /** Starts a new history, with clients, from the current state. Returns that state. */
  async openEpoch(): Promise<StoreState> {
    const { journal, members, secrets } = this;
    await this.operator.converged();
    const read = (member: ClusterMember) =>
      this.#ask(member, "all keys", (client) => client.call(KV.method.range, allKeys));
    // A linearizable read at each member, so that none is still behind the start.
    const { header, kvs } = (await Promise.all(members.serving.map(read)))[0]!;
    const start = { revision: Number(header!.revision), kvs };
    journal.note(`a history starts at revision ${start.revision}`);
    const epoch = new Epoch(journal, members, secrets, start, this.epochs.at(-1));
    this.epochs.push(epoch);
    epoch.startWorkloads(
      new SeededRng(this.seed).fork(100 + this.epochs.length),
      () => this.standby?.revision ?? Infinity,
    );
    epoch.addClient(() => this.tenant.run(epoch));
    epoch.addClient(() => this.pod.run(epoch));
    return start;
  }

  /** Like {@link openEpoch}, after a restore, forced recovery or migration has replaced the history. */
  async openReplacedEpoch(): Promise<StoreState> {
    const start = await this.openEpoch();
    this.epoch.replacedAt = new Date().toISOString();
    return start;
  }

  /** Stops the clients, and checks their history. */
  async closeEpoch(): Promise<void> {
    await this.epoch.close();
    this.tenant.checkBytes(this.epoch);
  }

  /** Runs the checks of the end of a seed. */
  async finish(): Promise<void> {
    for (const step of this.lastSteps) await step();
    await this.restorable.check(pick(this.rng, this.destinations.all), true);
    await this.pod.checkAccepted();
    await this.closeEpoch();
    const { revision } = this.epoch.recorder;
    const hashOf = async (member: ClusterMember) => {
      await this.epoch.checkKept(member);
      const { hash, compactRevision } = await this.#ask(member, "its hash", (client) =>
        client.call(Maintenance.method.hashKV, { revision: BigInt(revision) }),
      );
      return { member: member.name, revision, compactRevision: Number(compactRevision), hash };
    };
    this.journal.check(
      "members agree",
      compareMembers(await Promise.all(this.members.serving.map(hashOf))).problems,
    );
    await this.anonymous.stop();
    await this.journal.end();
    await this.plainData.check();
    this.restorable.compare();
  }

  /** Stops everything that the seed has started. */
  async close(): Promise<void> {
    for (const epoch of this.epochs) epoch.isStopped = true;
    await this.weather.calm();
    for (const trouble of Object.values(this.outside)) trouble.end();
    await this.members.close();
    await this.resources.disposeAsync();
    this.alarms.checkLogs();
    await Promise.all([this.journal.end(), ...this.epochs.map(({ auditor }) => auditor.stop())]);
    await this.secrets.close();
    this.destinations.close();
    this.pod.close();
    this.collector.close();
  }
}
