/**
 * Collects the status of all members. The other members are polled once a second while the console is open, and
 * otherwise only on demand. Even when nobody polls, each member records its own statistics and keeps them for a day.
 */
import { Type } from "@sinclair/typebox";
import type { Call } from "../../api/call";
import { ownCall } from "../../api/plain-call";
import type { Condition } from "../../base/domain/condition";
import { hex16, type MemberId } from "../../base/ids";
import { remember } from "../auth/remember";
import { RightsService } from "../auth/rights";
import type { MemberWith } from "../../member/member";
import { json, noBody, peerMethod } from "../../member/requests/peer-method";
import type { Clock } from "../../base/ports";
import { labelIn } from "../../state/label-record";
import { isCompactedByRestore } from "./restored-history";
import {
  type Machine,
  MachineShape,
  type Measures,
  type MemberStatus,
  MemberStatusShape,
  OwnStatus,
} from "./member-status";
import { type Setting, SettingsShape } from "../deployment/settings";
import { quotaEventsOf, quotaFindingsOf } from "./quota-findings";
import { mergedEvents, recoveryEvents, withNames, withSteps } from "./recent-events";
import { type RingName, Series, SeriesPieceShape } from "./series";
import type { ActivitySources } from "./activity/own-report";
import { visibilityOf } from "./activity/visibility";
import { assess, reportedConditions } from "./assess";
import { idOf } from "../../member/managed/facts";
import { type Deployment, deploymentOf } from "../deployment/advice";
import { lastBackupOf, lastSnapshotIn, placed, scheduledBackups } from "../snapshots/last-backup";
import { managedStateOf, recordOf, type Wait } from "../managed/state";
import { freshMs, type MemberView } from "./member-state";
import type { ClusterView, ViewFacts } from "./cluster-view";
import { foreignPeersIn } from "./conditions/list";
import { machineForUsers, statusForUsers } from "./for-users";
import { RecentMachine } from "./recent-machine";
import type { Examination } from "./report";
import { standbyStatusOf } from "../standby/status";

type Host = MemberWith<
  | "cluster"
  | "conditions"
  | "fence"
  | "health"
  | "hub"
  | "membership"
  | "quotas"
  | "state"
  | "storage"
  | "time"
>;

export type { ClusterView, MemberView };

export const statusMethod = peerMethod("console-status", noBody, json(MemberStatusShape), 1_500);
/** Like `statusMethod`, but the member first renews the evidence of its conditions. */
export const recheckMethod = peerMethod("rechecked-status", noBody, json(MemberStatusShape), 1_500);
export const machineMethod = peerMethod("console-machine", noBody, json(MachineShape), 1_500);
export const settingsMethod = peerMethod("console-settings", noBody, json(SettingsShape), 3_000);
const SeriesQuestion = Type.Object({ after: Type.Integer() });
export const seriesMethods = {
  hour: peerMethod("console-series", json(SeriesQuestion), json(SeriesPieceShape), 3_000),
  day: peerMethod("console-day", json(SeriesQuestion), json(SeriesPieceShape), 3_000),
};
const askEveryMs = 1_000;
/** Two members' statuses count as simultaneous if they were requested within this time of each other. */
const sameRoundMs = 100;
const snapshotWaitMs = 200;
const recheckWaitMs = 1_000;
/** A scrape polls a member whose status is older than this, and ignores a status that is ten times as old. */
const scrapePollMs = 30_000;
const eventsShown = 20;
const expectedMax = 8;

interface Heard {
  status: MemberStatus;
  /** When the status was requested, on the monotonic clock. The peer produced the status at this time or later. */
  atMs: number;
  /** Set if the status is to count as current, whatever its age. */
  isAccepted?: true;
  skewMs: number;
  /** The local commit index at the time when the status was requested. */
  commit: number;
}

/** A member that does not answer. */
interface Silence {
  /** When the first unanswered request was sent. */
  readonly sinceMs: number;
  /** When the last request failed. -Infinity if the member was not connected when that request was sent. */
  readonly hungAtMs: number;
}

/** A local copy of another member's time series, which is fetched incrementally. */
interface Copy {
  readonly series: Series;
  askedAtMs: number;
  fetched: Promise<void>;
}

/** What managed mode waits for. Of the other followers, only what concerns a particular member counts. */
function waitingOf(members: readonly MemberView[], self: string, leader: string | undefined): Wait[] {
  return members.flatMap(({ id, name, status, ageMs = Infinity }) => {
    if (status === undefined || ageMs > freshMs) return [];
    if (status.waiting !== undefined)
      return status.waiting.filter(({ member }) => id === self || id === leader || member !== undefined);
    const message = `the leader ${name} was started without --peers, so automatic repair and scaling are disabled; restart it with --peers`;
    return id === leader ? [{ reason: "not-managed", message }] : [];
  });
}

export class ClusterStatus {
  readonly clusterId: string;
  readonly #own: OwnStatus;
  readonly #machine: RecentMachine;
  readonly #deployment: Deployment;
  readonly #heard = new Map<MemberId, Heard>();
  readonly #asking = new Map<MemberId, Promise<void>>();
  readonly #silent = new Map<MemberId, Silence>();
  readonly #series = new Map<MemberId, Partial<Record<RingName, Copy>>>();
  #cancel: (() => void) | undefined;
  #lookers = 0;
  #looking: Promise<void> | undefined;

  constructor(
    private readonly member: Host,
    private readonly clock: Clock,
    private readonly measures: Measures,
    activity: ActivitySources,
  ) {
    this.#own = new OwnStatus(member, measures, activity);
    this.#machine = new RecentMachine(measures);
    this.#deployment = deploymentOf(measures.settings);
    this.clusterId = hex16(member.clusterId);
    member.calls.answer(statusMethod, async () => {
      await this.#lookForSnapshots();
      return this.#ownStatus();
    });
    member.calls.answer(recheckMethod, async () => {
      const rechecked = member.conditions.recheck().then(
        () => true,
        () => false,
      );
      const isConfirmed = (await Promise.race([rechecked, member.pause(recheckWaitMs)])) === true;
      return { ...this.#own.read(), isUnconfirmed: !isConfirmed };
    });
    for (const ring of ["hour", "day"] as const)
      member.calls.answer(seriesMethods[ring], ({ after }) => this.#ownSeries(ring).after(after));
    member.calls.answer(machineMethod, async () => {
      const [machine, issuers = []] = await Promise.all([this.#machine.read(), measures.checkIssuers?.()]);
      return issuers.length === 0 ? machine : { ...machine, issuers };
    });
    member.calls.answer(settingsMethod, () => [...measures.settings]);
    member.onStop(() => this.#cancel?.());
    this.#tick();
  }

  #ownStatus(): MemberStatus {
    const machine = this.#machine.current;
    return { ...this.#own.read(), ...(machine && { machine }) };
  }

  #tick(): void {
    if (this.member.stopping) return;
    this.#own.sample();
    this.#machine.check();
    if (this.#lookers > 0) this.#askAll();
    this.#cancel = this.clock.after(askEveryMs, () => this.#tick());
  }

  /** Remembers the name and client URL of a newly added member. The member list has them only after it starts. */
  expect(id: MemberId, name: string, clientUrl: string): void {
    remember(this.#own.expectedNames, expectedMax, hex16(id), name);
    remember(this.#own.expectedClientUrls, expectedMax, hex16(id), clientUrl);
  }

  /** Returns what is known now, without asking other members. */
  view(call: Call): ClusterView {
    return this.#view(call, this.#heard);
  }

  /**
   * The conditions of this member and of the whole cluster. A scrape must not wait for other members, so it uses their
   * answers to an earlier one.
   */
  scrapedConditions(): Condition[] {
    const nowMs = this.clock.monotonicMs();
    const statuses = new Map<MemberId, Heard>();
    for (const id of this.#others()) {
      const heard = this.#isConnected(id) ? this.#heard.get(id) : undefined;
      const ageMs = nowMs - (heard?.atMs ?? -Infinity);
      const isSilent = this.#silent.has(id);
      if (ageMs > scrapePollMs || isSilent) void this.#ask(id);
      if (heard !== undefined && ageMs <= 10 * scrapePollMs && !isSilent)
        statuses.set(id, { ...heard, isAccepted: true });
    }
    const { conditions, self } = this.#view(ownCall, statuses);
    return conditions.filter(({ member = self }) => member === self);
  }

  #view(call: Call, statuses: ReadonlyMap<MemberId, Heard>, examination: Examination = {}): ClusterView {
    const { state, id } = this.member;
    const { revision, compactedRevision } = state;
    const { leader, term } = this.member.view;
    const nowMs = this.clock.monotonicMs();
    const self = hex16(id);
    const known = leader === 0n ? undefined : hex16(leader);
    const records = state.cluster.members().sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
    const ownCommit = this.member.raft.status().commit;
    const led = leader === 0n ? undefined : statuses.get(leader);
    const expectedNames = new Map([
      ...[...statuses.values()].flatMap(({ status }) => Object.entries(status.expectedNames ?? {})),
      ...this.#own.expectedNames,
      ...(recordOf(this.member)?.joins ?? []).map(
        ({ memberId, name }) => [hex16(idOf(memberId)), name] as const,
      ),
    ]);
    const expectedClientUrls = new Map([
      ...[...statuses.values()].flatMap(({ status }) => Object.entries(status.expectedClientUrls ?? {})),
      ...this.#own.expectedClientUrls,
    ]);
    const sight = visibilityOf(state.auth, call.caller);
    const members = records.map((record): MemberView => {
      const own = record.ID === id;
      const heard: Heard | undefined = own
        ? { status: this.#ownStatus(), atMs: nowMs, skewMs: 0, commit: ownCommit }
        : statuses.get(record.ID);
      const silentSinceMs = this.#silent.get(record.ID)?.sinceMs;
      // The commit index grows all the time. So a peer's lag is measured against the leader's commit index only if both
      // statuses were requested at about the same time.
      const together =
        led !== undefined && heard !== undefined && Math.abs(led.atMs - heard.atMs) < sameRoundMs;
      const commit = Math.max(
        heard?.commit ?? 0,
        heard?.status.commit ?? 0,
        together || own ? (led?.status.commit ?? 0) : 0,
      );
      return {
        id: hex16(record.ID),
        name: record.name,
        expectedName: expectedNames.get(hex16(record.ID)),
        expectedClientUrl: expectedClientUrls.get(hex16(record.ID)),
        learner: record.isLearner,
        peerUrls: record.peerURLs,
        clientUrls: record.clientURLs,
        newestLevel: this.#releaseLevelOf(record.ID, heard),
        status: heard && (sight.seesAll ? heard.status : statusForUsers(heard.status)),
        ageMs: heard && (heard.isAccepted ? 0 : nowMs - heard.atMs),
        silentMs: own || silentSinceMs === undefined ? undefined : nowMs - silentSinceMs,
        lagEntries: heard === undefined ? undefined : Math.max(0, commit - heard.status.applied),
        lagMs: heard === undefined ? undefined : this.#own.commits.lagMs(heard.status.applied, heard.atMs),
        skewMs: heard?.skewMs,
      };
    });
    const alarms = members.find((member) => member.id === self)?.status?.alarms ?? [];
    const backupHealth = this.measures.backupHealth?.() ?? [];
    const schedule = scheduledBackups(state.namedRecords, backupHealth, this.member.options.dataDirectory);
    const wallMs = this.clock.wallMs();
    const reported = reportedConditions(members, wallMs, sight.seesAll);
    // Members that run in another cluster seem to be missing, but the advice to start them would be wrong.
    const waiting = waitingOf(members, self, known).filter(
      ({ reason }) =>
        foreignPeersIn(reported) === undefined || !["missing-members", "unreachable"].includes(reason),
    );
    const managed = this.member.managed.isEnabled ? managedStateOf(this.member, waiting) : undefined;
    const quotaStatuses = members.map(({ status, ageMs = Infinity }) =>
      sight.seesAll && ageMs <= freshMs ? status?.quotas : undefined,
    );
    const quotas = quotaFindingsOf(quotaStatuses);
    const nameOf = (unnamed: string): string =>
      members.find((member) => member.id === unnamed)?.name ||
      (expectedNames.get(unnamed) ?? "Unnamed member");
    const lastBackup = lastBackupOf([
      schedule?.newest,
      ...members.map(({ name, status }) => placed(status?.lastSnapshot, name)),
    ]);
    const events = mergedEvents(
      members.flatMap(({ id: seenBy, status }, at) => [
        status?.events.map((event) => withNames(event, nameOf)) ?? [],
        quotaEventsOf(quotaStatuses[at], seenBy),
        seenBy === self ? recoveryEvents(state.namedRecords, self) : [],
      ]),
      eventsShown,
    );
    const facts: ViewFacts = {
      clusterId: this.clusterId,
      label: labelIn(state.namedRecords),
      self,
      leader: known,
      term,
      revision,
      compactedRevision,
      compactedAtMs: compactedRevision < 0 ? undefined : state.standby.writtenAtMs(compactedRevision),
      featureLevel: state.featureLevel,
      members,
      removedMembers: state.cluster.removedCount(),
      alarms,
      quotas: sight.seesAll ? quotas : undefined,
      lastBackup,
      backupSchedule: schedule?.report,
      deployment: this.#deployment,
      standby: standbyStatusOf(this.member),
      managed,
      events: withSteps(events, managed?.steps ?? [], self).slice(0, eventsShown),
    };
    return assess(facts, {
      nowMs: wallMs,
      examination,
      sight,
      isAuthEnabled: state.auth.enabled,
      isMigrationTarget: state.migration.isRunning && facts.standby === undefined,
      hasManagedRecord: this.member.managed.record !== undefined,
      isCompactedByRestore: isCompactedByRestore(state),
    });
  }

  /**
   * Polls each peer whose status is older than a second, and waits for the response or its timeout. It does not wait
   * for a peer that is known to be down, or whose known status is at most `ageMsMax` old.
   */
  async refresh(ageMsMax = askEveryMs): Promise<void> {
    const nowMs = this.clock.monotonicMs();
    const ageMs = (id: MemberId): number => nowMs - (this.#heard.get(id)?.atMs ?? Number.NEGATIVE_INFINITY);
    // A poll that failed long ago, or without a connection, says nothing about a member that is connected now.
    const isDown = (id: MemberId): boolean => {
      const silence = this.#silent.get(id);
      return silence !== undefined && (!this.#isConnected(id) || nowMs - silence.hungAtMs <= freshMs);
    };
    const awaited = this.#others()
      .filter((id) => ageMs(id) > askEveryMs)
      .flatMap((id) => {
        const answered = this.#ask(id);
        return ageMs(id) <= ageMsMax || isDown(id) ? [] : [answered];
      });
    await Promise.all(awaited);
  }

  /** Polls all members, or `only` one, and returns the view once each has answered or timed out. */
  async askedView(call: Call, only?: MemberId, examination?: Examination): Promise<ClusterView> {
    const asked = this.#others().filter((id) => id === (only ?? id));
    await Promise.all([this.#lookForSnapshots(), ...asked.map((id) => this.#ask(id))]);
    return this.#view(call, new Map([...this.#heard].filter(([id]) => !this.#silent.has(id))), examination);
  }

  /** Returns the host details of all members that answer, by member id. */
  async machines(call: Call): Promise<ReadonlyMap<string, Machine>> {
    const found = new Map<string, Machine>();
    const isRoot = this.#isRoot(call);
    for (const { id, response } of await this.member.calls.callAll(machineMethod, undefined)) {
      if (response === undefined) continue;
      found.set(hex16(id), isRoot ? response : machineForUsers(response));
    }
    return found;
  }

  /** Asks all members now, and once a second until the returned function is called. */
  keepAsking(): () => void {
    this.#askAll();
    return this.keepFresh()[Symbol.dispose];
  }

  /**
   * Polls all members once a second until the result is disposed. For callers that wait between {@link refresh} and
   * {@link view}, because the status of healthy members would otherwise expire during the wait.
   */
  keepFresh(): Disposable {
    this.#lookers++;
    let over = false;
    return {
      [Symbol.dispose]: () => {
        if (!over) this.#lookers--;
        over = true;
      },
    };
  }

  /** The handshake of a member that holds a level shows that level, and not the newest of its release. */
  #releaseLevelOf(id: MemberId, heard: Heard | undefined): number | undefined {
    const announced = this.member.newestLevelOf(id);
    return announced && (heard?.status.hold?.newestLevel ?? announced);
  }

  #isConnected(id: MemberId): boolean {
    return this.member.newestLevelOf(id) !== undefined;
  }

  #others(): MemberId[] {
    return this.member.state.cluster
      .members()
      .map(({ ID }) => ID)
      .filter((id) => id !== this.member.id);
  }

  #askAll(): void {
    void this.#lookForSnapshots();
    const others = this.#others();
    for (const id of others) void this.#ask(id);
    for (const id of this.#heard.keys()) if (!others.includes(id)) this.#forget(id);
  }

  #forget(id: MemberId): void {
    this.#heard.delete(id);
    this.#silent.delete(id);
    this.#series.delete(id);
  }

  /** Asks one member for its status. Never rejects: if the member does not answer, its old status stays. */
  #ask(id: MemberId): Promise<void> {
    const under = this.#asking.get(id);
    if (under !== undefined) return under;
    const askedAtMs = this.clock.monotonicMs();
    const wasConnected = this.#isConnected(id);
    const { commit } = this.member.raft.status();
    const asking = this.member.calls
      .call(id, statusMethod, undefined)
      .then((status) => {
        const tripMs = this.clock.monotonicMs() - askedAtMs;
        // The peer read its clock up to `tripMs` ago. So even an exact clock may seem up to `tripMs` behind ours.
        const aheadMs = status.wallMs - this.clock.wallMs();
        const skewMs = aheadMs > 0 ? aheadMs : Math.min(0, aheadMs + tripMs);
        this.#heard.set(id, { status, atMs: askedAtMs, skewMs, commit });
        this.#silent.delete(id);
      })
      .catch(() => {
        const sinceMs = this.#silent.get(id)?.sinceMs ?? askedAtMs;
        this.#silent.set(id, { sinceMs, hungAtMs: wasConnected ? this.clock.monotonicMs() : -Infinity });
      })
      .finally(() => this.#asking.delete(id));
    this.#asking.set(id, asking);
    return asking;
  }

  /**
   * Looks for the newest snapshot in the data directory and updates `lastSnapshot`.
   * Waits only briefly, so that a member with a hanging disk still reports its status.
   */
  async #lookForSnapshots(): Promise<void> {
    this.#looking ??= lastSnapshotIn(this.member.options.dataDirectory).then((last) => {
      this.#own.lastSnapshot = last;
      this.#looking = undefined;
    });
    await Promise.race([this.#looking, this.member.pause(snapshotWaitMs)]);
  }

  #ownSeries(ring: RingName): Series {
    return ring === "hour" ? this.#own.series : this.#own.day;
  }

  /** Returns each member's time series, by member id. Peers are asked only for their new data points. */
  async series(ring: RingName = "hour"): Promise<ReadonlyMap<string, Series>> {
    const found = new Map([[hex16(this.member.id), this.#ownSeries(ring)]]);
    await Promise.all(
      this.#others().map(async (id) => {
        const { series, fetched } = this.#copyOf(id, ring);
        found.set(hex16(id), series);
        if (!this.#silent.has(id)) await fetched;
      }),
    );
    return found;
  }

  #copyOf(id: MemberId, ring: RingName): Copy {
    const copies = this.#series.getOrInsert(id, {});
    const copy = (copies[ring] ??= {
      series: new Series(ring),
      askedAtMs: -Infinity,
      fetched: Promise.resolve(),
    });
    const { series } = copy;
    const nowMs = this.clock.monotonicMs();
    // All members add data points at about the same time. So if the copy has reached the same time step as this
    // member's own series, there is nothing new to fetch.
    if (
      (series.last === this.#ownSeries(ring).last && series.last >= 0) ||
      nowMs - copy.askedAtMs < askEveryMs / 2
    )
      return copy;
    copy.askedAtMs = nowMs;
    copy.fetched = this.member.calls
      .call(id, seriesMethods[ring], { after: series.last })
      .then((piece) => series.take(piece))
      .catch(() => {});
    return copy;
  }

  /** Settings can name the backup destination, so only root may see them. */
  #isRoot(call: Call): boolean {
    return new RightsService(this.member).of(call).root;
  }

  /** The settings of this member. Empty unless the caller is root. */
  ownSettings(call: Call): readonly Setting[] {
    return this.#isRoot(call) ? this.measures.settings : [];
  }

  /** Whether this member serves HTTP on ports of its own, which do not serve gRPC. */
  get hasHttpListeners(): boolean {
    return this.measures.settings.some(
      ({ name, value }) => name === "listen-client-http-urls" && value !== "",
    );
  }

  /** Returns the settings of a member. Rejects like `PeerCalls.call`. */
  settings(id: MemberId): Promise<readonly Setting[]> {
    return this.member.calls.call(id, settingsMethod, undefined);
  }
}
