/** The status that a member reports about itself, for the console and the API. */
import { type Static, Type } from "@sinclair/typebox";
import { createHash } from "node:crypto";
import type { DestinationHealth } from "../../backup/health";
import { storedRestores } from "../../state/restore/restores";
import { newestLevel } from "../../base/feature-level";
import { hex16, type MemberId } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import type { LevelOptions } from "../../member/membership/held-level";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import { etcdLevel, keelsonVersion } from "../../base/version";
import { WaitShape } from "../managed/state";
import { CommitTimes } from "./commit-times";
import { sentCondition, SentConditionShape } from "./conditions/reported";
import { encryptionReportOf, EncryptionShape } from "./encryption";
import { type Growth, growthOf, HistoryShare } from "./growth";
import { oneOf } from "../../member/requests/peer-json";
import { stallCauses } from "../../member/stall-detector";
import { quotaStatusOf, QuotaStatusShape } from "./quota-findings";
import { ClusterEventShape, RecentEvents } from "./recent-events";
import {
  type Buckets,
  BucketWindow,
  type Figures,
  quantileMs,
  Series,
  type SeriesName,
  seriesStepMs,
} from "./series";
import type { ActivitySources } from "./activity/own-report";
import { RecentOutcomesShape } from "./activity/outcomes";
import { methodKinds } from "./activity/sampler";
import { byBusyTime } from "./activity/tally";
import { comparableSettings, type Setting } from "../deployment/settings";
import { type Pace, PaceShape } from "./slowness";

type Host = MemberWith<
  "cluster" | "conditions" | "fence" | "health" | "hub" | "membership" | "quotas" | "state" | "storage"
>;

/** Which protections are on. The console warns if one is missing. */
const PostureShape = Type.Object({
  clientTls: Type.Boolean(),
  peerTls: Type.Boolean(),
  /** The console and REST require the admin token. */
  adminToken: Type.Boolean(),
  /** This standby requires the admin token on every API, because its source requires credentials. */
  closedStandby: Type.Optional(Type.Boolean()),
  /** The client port accepts connections from this machine only. */
  loopbackOnly: Type.Boolean(),
});
export type Posture = Readonly<Static<typeof PostureShape>>;

const bytesDone = { doneBytes: Type.Number(), totalBytes: Type.Number() };
const FollowerShape = Type.Object({
  id: Type.String(),
  state: oneOf("probe", "replicate", "snapshot"),
  match: Type.Number(),
  active: Type.Boolean(),
  snapshot: Type.Optional(Type.Object(bytesDone)),
});

/** Details of a member's host. They are costly to collect, so the status has a copy of up to a minute ago. */
export const MachineShape = Type.Object({
  openFiles: Type.Number(),
  openFilesMax: Type.Number(),
  autoCompaction: Type.Boolean(),
  syncs: Type.Boolean(),
  /** The p99 fsync latency since the member started. */
  fsyncP99Ms: Type.Optional(Type.Number()),
  certificates: Type.Array(
    Type.Object({ file: Type.String(), atMs: Type.Number(), ofClient: Type.Boolean() }),
  ),
  /** Present if a client's certificate can also pass on the peer port. */
  sharedCa: Type.Optional(Type.Object({ risk: Type.String(), fix: Type.String() })),
  encryptionRisks: Type.Optional(Type.Array(Type.Object({ risk: Type.String(), fix: Type.String() }))),
  /** The identity providers, each with what keeps this member from using it. Absent if there are none. */
  issuers: Type.Optional(
    Type.Array(Type.Object({ name: Type.String(), problem: Type.Optional(Type.String()) })),
  ),
  /** The settings that should be the same on all members. Removed for users without the root role. */
  settings: Type.Optional(Type.Record(Type.String(), Type.String())),
});
export type Machine = Readonly<Static<typeof MachineShape>>;

export const MemberStatusShape = Type.Object({
  id: Type.String(),
  role: oneOf("leader", "follower", "candidate", "learner"),
  leader: Type.Optional(Type.String()),
  term: Type.Number(),
  commit: Type.Number(),
  applied: Type.Number(),
  persisted: Type.Number(),
  firstIndex: Type.Number(),
  lastIndex: Type.Number(),
  /** The term of the last log entry. */
  lastTerm: Type.Number(),
  /** The IDs of the members that elections have shown to be outdated since the cluster last had a leader. */
  outdated: Type.Array(Type.String()),
  revision: Type.Number(),
  compactedRevision: Type.Number(),
  keys: Type.Number(),
  version: Type.String(),
  etcdVersion: Type.String(),
  /** Present with `--hold-feature-level`. The handshake then does not show the newest level of the member's release. */
  hold: Type.Optional(Type.Object({ level: Type.Number(), newestLevel: Type.Number() })),
  /** A hash of the settings that should be the same on all members. */
  settingsHash: Type.String(),
  posture: PostureShape,
  databaseBytes: Type.Number(),
  databaseBytesInUse: Type.Number(),
  /** Absent if there is no quota. */
  quotaBytes: Type.Optional(Type.Number()),
  /** The part of the database that does not count toward the quota. */
  uncountedBytes: Type.Number(),
  /** Absent if the database does not grow. */
  growthBytesPerDay: Type.Optional(Type.Number()),
  /** The time over which the growth was measured. Absent while it is not known. */
  growthSpanMs: Type.Optional(Type.Number()),
  /** The growth that remains once automatic compaction limits the history, and when that is at the latest. */
  lastingGrowth: Type.Optional(Type.Object({ bytesPerDay: Type.Number(), afterMs: Type.Number() })),
  diskFreeBytes: Type.Optional(Type.Number()),
  /** The free fraction of the data disk or the log disk, whichever is lower. */
  diskFreeShare: Type.Optional(Type.Number()),
  isDamaged: Type.Boolean(),
  /** The verification of all rows of the database. */
  scrub: Type.Object({
    /** When a scrub last succeeded, in milliseconds since 1970. Absent if none has since the member started. */
    verifiedAtMs: Type.Optional(Type.Number()),
    /** From 0 to 1. Absent unless a scrub is running. */
    progress: Type.Optional(Type.Number()),
  }),
  conditions: Type.Array(SentConditionShape),
  /** Machine information, without settings and issuers. Absent until it has been collected. */
  machine: Type.Optional(MachineShape),
  /** Set if the member was asked to renew the evidence of its conditions, and could not do so in time. */
  isUnconfirmed: Type.Optional(Type.Boolean()),
  /** Set if the member is out of service because its data differs from that of the majority. */
  isFenced: Type.Optional(Type.Boolean()),
  /** True if it runs with --force-new-cluster, so that a restart with that flag would have no effect. */
  isForceSpent: Type.Optional(Type.Boolean()),
  /** Set if the member stores no writes, because its data files were deleted. */
  hasLostData: Type.Optional(Type.Boolean()),
  encryption: EncryptionShape,
  isDiskFull: Type.Boolean(),
  /** Whether a client certificate identifies a user. */
  acceptsCertificates: Type.Boolean(),
  stall: Type.Optional(Type.Object({ cause: oneOf(...stallCauses), seconds: Type.Number() })),
  logBytes: Type.Number(),
  fsyncP99Ms: Type.Optional(Type.Number()),
  requestP99Ms: Type.Optional(Type.Number()),
  requestsPerSecond: Type.Optional(Type.Number()),
  /** The longest time that the event loop was blocked since the process started. */
  longestStallMs: Type.Number(),
  memoryBytes: Type.Number(),
  watchers: Type.Number(),
  wallMs: Type.Number(),
  uptimeMs: Type.Number(),
  /** When this member first saw the current leader, in milliseconds since 1970. */
  leaderSinceMs: Type.Optional(Type.Number()),
  leaderChanges: Type.Number(),
  lastSnapshot: Type.Optional(
    Type.Object({ name: Type.String(), takenAtMs: Type.Number(), revision: Type.Number() }),
  ),
  /** The round-trip time to each member that can be reached, by id. */
  roundTripsMs: Type.Record(Type.String(), Type.Number()),
  /** The state of each follower. Empty unless this member leads. */
  followers: Type.Array(FollowerShape),
  /** The snapshot that this member is receiving from the leader. */
  receiving: Type.Optional(Type.Object({ from: Type.String(), stage: Type.String(), ...bytesDone })),
  alarms: Type.Array(Type.Object({ type: oneOf("nospace", "corrupt"), member: Type.String() })),
  events: Type.Array(ClusterEventShape),
  quotas: Type.Optional(QuotaStatusShape),
  pace: PaceShape,
  recent: RecentOutcomesShape,
  /** What managed mode waits for. Absent unless the member runs in managed mode. */
  waiting: Type.Optional(Type.Array(WaitShape)),
  /** The names and client URLs of the members that were recently added in this member's console, by id. */
  expectedNames: Type.Optional(Type.Record(Type.String(), Type.String())),
  expectedClientUrls: Type.Optional(Type.Record(Type.String(), Type.String())),
});
export type MemberStatus = Readonly<Static<typeof MemberStatusShape>>;

/** Figures from other parts of the server: the transport, the APIs, the operating system. */
export interface Measures {
  readonly settings: readonly Setting[];
  readonly posture: Posture;
  requests(): Buckets;
  fsyncs(): Buckets;
  applies(): Buckets;
  longestStallMs(): number;
  memoryBytes(): number;
  diskFreeBytes(): number | undefined;
  roundTripMs(to: MemberId): number | undefined;
  wallMs(): number;
  /** The processor time of the process since its start. */
  cpuMs(): number;
  snapshotsTaken(): number;
  sharedCa(): Machine["sharedCa"];
  machine(): Promise<Machine>;
  /** Contacts the identity providers, so it runs only for `keelson doctor`. */
  checkIssuers?(): Promise<NonNullable<Machine["issuers"]>>;
  backupHealth?(): readonly DestinationHealth[];
}

const p99 = 0.99;
/** The number of five-second intervals that the recent percentiles cover: one minute. */
const latelyPoints = 12;
const eventsTold = 20;

/** Computes the p99 of a histogram over the last minute, from its increments in each five-second interval. */
class Lately {
  readonly #window = new BucketWindow();
  #recent: Float64Array[] = [];

  /** Records and returns how much each bucket has grown since the last call. */
  next(buckets: Buckets): Float64Array | undefined {
    const counts = this.#window.next(buckets);
    if (counts !== undefined) this.#recent = [...this.#recent.slice(1 - latelyPoints), counts];
    return counts;
  }

  p99Ms({ bounds }: Buckets): number | undefined {
    const [first, ...rest] = this.#recent;
    if (first === undefined) return undefined;
    const total = Float64Array.from(first);
    for (const counts of rest) counts.forEach((count, at) => (total[at]! += count));
    return quantileMs(bounds, total, p99);
  }
}

function holdOf(options: LevelOptions): MemberStatus["hold"] {
  const { heldLevel: level } = options;
  return level === undefined ? undefined : { level, newestLevel: options.newestLevel ?? newestLevel };
}

export class OwnStatus {
  readonly commits = new CommitTimes();
  readonly series = new Series();
  readonly day = new Series("day");
  readonly expectedNames = new Map<string, string>();
  readonly expectedClientUrls = new Map<string, string>();
  readonly #historyShare = new HistoryShare();
  readonly #self: string;
  readonly #startedAtMs: number;
  readonly #settingsHash: string;
  readonly #events: RecentEvents;
  readonly #requests = new Lately();
  readonly #fsyncs = new Lately();
  readonly #applies = new BucketWindow();
  #requestsPerSecond: number | undefined;
  /** The counter values at the last point of `series`, from which rates are computed. */
  readonly #counts = new Map<SeriesName, number>();
  /** The measurements of the last three five-second intervals. `#measurePace` takes the median of each metric. */
  #recent: Figures[] = [];
  #pace: Pace | undefined;
  /** Cached until the next {@link sample}. */
  #outcomes: MemberStatus["recent"] | undefined;
  /** The longest event loop stall since the last point was added to `series`. */
  #stallMs = 0;
  #sampledAtMs = Number.NEGATIVE_INFINITY;
  #leader = 0n;
  #term = 0;
  #leaderSinceMs: number | undefined;
  lastSnapshot: MemberStatus["lastSnapshot"];
  #grown: { readonly step: number; readonly growth: Growth | undefined } | undefined;

  constructor(
    private readonly member: Host,
    private readonly measures: Measures,
    private readonly activity: ActivitySources,
  ) {
    this.#self = hex16(member.id);
    this.#startedAtMs = member.monotonicMs();
    this.#events = new RecentEvents(this.#self);
    const text = JSON.stringify(comparableSettings(measures.settings));
    this.#settingsHash = createHash("sha256").update(text).digest("hex").slice(0, 12);
  }

  /** Called once a second to record the commit index and new events. Every five seconds, adds a point to `series`. */
  sample(): void {
    const { state } = this.member;
    const { leader, term } = this.member.view;
    const nowMs = this.member.monotonicMs();
    const wallMs = this.measures.wallMs();
    const { commit, isHandingOver, backlogEnd } = this.member.raft.briefStatus();
    this.commits.note(commit, nowMs);
    if (leader !== this.#leader || (term !== this.#term && leader !== 0n)) {
      this.#leader = leader;
      this.#term = term;
      this.#leaderSinceMs = leader === 0n ? undefined : wallMs;
    }
    this.activity.sampler.tick();
    this.#outcomes = undefined;
    const stallMs = this.activity.takeStallMs();
    this.#events.observe(
      {
        leader: leader === 0n ? undefined : hex16(leader),
        term,
        isHandingOver,
        appliedIndex: state.appliedIndex,
        appliedTerm: state.appliedTerm,
        backlogEnd,
        members: state.cluster
          .members()
          .map(({ ID, name, isLearner }) => ({ id: hex16(ID), name, learner: isLearner })),
        alarms: this.#alarms(),
        isAuthEnabled: state.auth.enabled,
        reached: new Set(Object.keys(this.#roundTrips())),
        compactedRevision: state.compactedRevision,
        restoredRevision: Math.max(
          0,
          ...storedRestores(state.namedRecords).map(({ restore: { done } }) =>
            done && done.index >= state.resetIndex ? done.revision : 0,
          ),
        ),
        snapshotsInstalled: this.member.storage.transfers.receiver.succeeded,
        snapshotsTaken: this.measures.snapshotsTaken(),
        quotaCompactions: this.member.healer.done.compactions,
        priorityTransfer: this.member.priority.latest,
        stallMs,
      },
      wallMs,
    );
    this.#stallMs = Math.max(this.#stallMs, stallMs);
    if (Math.floor(wallMs / seriesStepMs) !== this.series.last) this.#samplePoint(nowMs, wallMs);
  }

  #samplePoint(nowMs: number, wallMs: number): void {
    const measures = this.measures;
    const { hub, state } = this.member;
    const { term } = this.member.view;
    const seconds = (nowMs - this.#sampledAtMs) / 1_000;
    const rates: Partial<Record<SeriesName, number>> = {};
    const rate = (name: SeriesName, count: number): void => {
      const before = this.#counts.get(name);
      this.#counts.set(name, count);
      if (before !== undefined) rates[name] = (count - before) / seconds;
    };
    this.#sampledAtMs = nowMs;
    const requests = measures.requests();
    const fsyncs = measures.fsyncs();
    const applies = measures.applies();
    const requestCounts = this.#requests.next(requests);
    const fsyncCounts = this.#fsyncs.next(fsyncs);
    const applyCounts = this.#applies.next(applies);
    const byKind = this.activity.sampler.requests;
    for (const kind of methodKinds) rate(`${kind}PerSecond`, byKind[kind]);
    rate(
      "requestsPerSecond",
      methodKinds.reduce((sum, kind) => sum + byKind[kind], 0),
    );
    rate(
      "errorsPerSecond",
      this.activity.sampler.outcomes.totals.values().reduce((sum, count) => sum + count),
    );
    rate("commitsPerSecond", this.member.raft.status().commit);
    rate("watchEventsPerSecond", hub.stats.eventsSent);
    rate("cpuPercent", measures.cpuMs() / 10);
    this.#requestsPerSecond = rates.requestsPerSecond;
    const trips = Object.values(this.#roundTrips());
    const figures = {
      ...rates,
      requestP99Ms: requestCounts && quantileMs(requests.bounds, requestCounts, p99),
      fsyncP99Ms: fsyncCounts && quantileMs(fsyncs.bounds, fsyncCounts, p99),
      applyP99Ms: applyCounts && quantileMs(applies.bounds, applyCounts, p99),
      roundTripMs: trips.length === 0 ? undefined : Math.max(...trips),
      marks: this.#events.takeMarks(),
      stallMs: this.#stallMs,
      databaseBytes: state.sizes().totalBytes,
      memoryBytes: measures.memoryBytes(),
      term,
    };
    const minute = Math.floor((this.series.last * seriesStepMs) / this.day.stepMs);
    if (minute >= 0 && minute !== Math.floor(wallMs / this.day.stepMs)) this.day.addFrom(this.series, minute);
    this.series.add(wallMs, figures);
    if (this.member.options.autoCompaction !== undefined)
      this.#historyShare.add(nowMs, state.revision, state.store.index.usage("", undefined));
    this.#recent = [
      ...this.#recent.slice(-2),
      { ...figures, roundTripMs: trips.length === 0 ? 0 : Math.min(...trips) },
    ];
    this.#stallMs = 0;
    this.#pace = undefined;
  }

  #measurePace(): Pace {
    const middle = (name: SeriesName): number =>
      this.#recent.map((point) => point[name] ?? 0).sort((a, b) => b - a)[1] ?? 0;
    const { tally, coveredMs } = this.activity.sampler.sum(2 * seriesStepMs);
    const [load] = [...tally.tables.loads.values()].sort(byBusyTime);
    return {
      requestP99Ms: middle("requestP99Ms"),
      fsyncP99Ms: middle("fsyncP99Ms"),
      stallMs: middle("stallMs"),
      roundTripMs: middle("roundTripMs"),
      cpuPercent: middle("cpuPercent"),
      requestsPerSecond: middle("requestsPerSecond"),
      ...(load === undefined ? {} : { heaviest: { load, coveredMs } }),
    };
  }

  #alarms(): MemberStatus["alarms"] {
    return this.member.alarms().map(({ memberID, alarm }) => ({
      type: alarm === AlarmType.NOSPACE ? "nospace" : "corrupt",
      member: hex16(memberID),
    }));
  }

  #roundTrips(): Record<string, number> {
    const trips: Record<string, number> = {};
    for (const { ID } of this.member.state.cluster.members()) {
      const trip = ID === this.member.id ? undefined : this.measures.roundTripMs(ID);
      if (trip !== undefined) trips[hex16(ID)] = Number(trip.toPrecision(3));
    }
    return trips;
  }

  /** The growth rate of the database, cached until `series` gets a new point. */
  #growth(): Growth | undefined {
    const { last, points, stepMs } = this.series;
    if (this.#grown?.step !== last) {
      this.#grown = {
        step: last,
        growth: growthOf(this.series.column("databaseBytes", last - points + 1, last), stepMs),
      };
    }
    return this.#grown.growth;
  }

  /** Returns the current status. */
  read(): MemberStatus {
    const member = this.member;
    const measures = this.measures;
    const { state, hub, options } = member;
    const { transfers } = member.storage;
    const status = member.raft.status();
    const sizes = state.sizes();
    const receiving = transfers.receiver.status;
    const sending = transfers.sender.status;
    // A disk of unknown size has infinite values.
    const freeShares = member.space.disks
      .map((disk) => disk.freeBytes / disk.sizeBytes)
      .filter(Number.isFinite);
    const present = <Name extends string, Value>(name: Name, value: Value | undefined) =>
      (value === undefined ? {} : { [name]: value }) as { [Key in Name]?: Value };
    return {
      id: this.#self,
      role:
        status.role === "leader"
          ? "leader"
          : member.view.isLearner
            ? "learner"
            : status.role === "follower"
              ? "follower"
              : "candidate",
      ...present("leader", member.view.leader === 0n ? undefined : hex16(member.view.leader)),
      term: status.term,
      commit: status.commit,
      applied: state.appliedIndex,
      persisted: status.persisted,
      firstIndex: status.startIndex + 1,
      lastIndex: status.lastIndex,
      lastTerm: status.lastTerm,
      outdated: status.outdated.map((id) => hex16(id)),
      revision: state.revision,
      compactedRevision: state.compactedRevision,
      keys: sizes.keys,
      version: keelsonVersion,
      etcdVersion: etcdLevel,
      ...present("hold", holdOf(options)),
      settingsHash: this.#settingsHash,
      posture: measures.posture,
      databaseBytes: sizes.totalBytes,
      databaseBytesInUse: sizes.inUseBytes,
      ...present("quotaBytes", options.quotaBytes < 0 ? undefined : options.quotaBytes),
      uncountedBytes: member.space.uncountedBytes,
      ...present("growthBytesPerDay", this.#growth()?.bytesPerDay || undefined),
      ...present("growthSpanMs", this.#growth()?.spanMs),
      ...present("lastingGrowth", this.#historyShare.lastingGrowth(this.#growth(), options.autoCompaction)),
      ...present("diskFreeBytes", measures.diskFreeBytes()),
      ...present("diskFreeShare", freeShares.length === 0 ? undefined : Math.min(...freeShares)),
      isDamaged: member.health.damage.current !== undefined,
      scrub: {
        ...present("verifiedAtMs", member.storage.scrub.verifiedAtMs),
        ...present("progress", member.storage.scrub.share),
      },
      conditions: member.conditions.list().map(sentCondition),
      ...(member.fence.reason !== undefined && { isFenced: true }),
      ...(member.options.forceNewCluster === true && !member.options.managed && { isForceSpent: true }),
      ...(member.storage.restartFiles.hasLostData && { hasLostData: true }),
      encryption: encryptionReportOf(member.storage.encryption.status()),
      isDiskFull: member.space.isShort || member.isStuck,
      acceptsCertificates: measures.settings.some(
        ({ name, value }) => name === "client-cert-auth" && value === "true",
      ),
      ...present("stall", member.health.stalls.current),
      logBytes: member.counters().logBytes,
      ...present("fsyncP99Ms", this.#fsyncs.p99Ms(measures.fsyncs())),
      ...present("requestP99Ms", this.#requests.p99Ms(measures.requests())),
      ...present("requestsPerSecond", this.#requestsPerSecond),
      longestStallMs: measures.longestStallMs(),
      memoryBytes: measures.memoryBytes(),
      watchers: hub.stats.watchers,
      wallMs: measures.wallMs(),
      uptimeMs: member.monotonicMs() - this.#startedAtMs,
      ...present("leaderSinceMs", this.#leaderSinceMs),
      leaderChanges: member.view.leaderChanges,
      ...present("lastSnapshot", this.lastSnapshot),
      roundTripsMs: this.#roundTrips(),
      followers: status.progress.map(({ id, state: mode, match, recentlyActive }) => {
        const snapshot = sending.find(({ to }) => to === id);
        return {
          id: hex16(id),
          state: mode,
          match,
          active: recentlyActive,
          ...present(
            "snapshot",
            snapshot && { doneBytes: snapshot.doneBytes, totalBytes: snapshot.totalBytes },
          ),
        };
      }),
      ...present(
        "receiving",
        receiving && {
          from: hex16(receiving.from),
          stage: receiving.stage,
          doneBytes: receiving.doneBytes,
          totalBytes: receiving.totalBytes,
        },
      ),
      ...(member.managed.isEnabled && { waiting: member.managed.waiting }),
      ...(this.expectedNames.size > 0 && {
        expectedNames: Object.fromEntries(this.expectedNames),
        expectedClientUrls: Object.fromEntries(this.expectedClientUrls),
      }),
      alarms: this.#alarms(),
      events: this.#events.latest.slice(0, eventsTold),
      ...present("quotas", quotaStatusOf(member.quotaMonitor)),
      pace: (this.#pace ??= this.#measurePace()),
      recent: (this.#outcomes ??= this.activity.sampler.outcomes.recent()),
    };
  }
}
