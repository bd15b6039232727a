/**
 * Runs the real backup scheduler, runner, archiver and folder store on every member. Meanwhile the destination hangs,
 * fails and loses files, and the leader's clock jumps.
 */
import { thisMember } from "../../src/api/caller";
import { Catalog } from "../../src/backup/catalog";
import { type DestinationHealth, healthByDestination } from "../../src/backup/health";
import type { SnapshotSource } from "../../src/backup/leader";
import { parseFileName } from "../../src/destination/destination";
import { backupScheduleKind, scheduleName, storedSchedule } from "../../src/state/backup-records";
import { checkSchedule } from "../../src/config/backups/schedule";
import { FolderStore } from "../../src/destination/folder-store";
import { StoreError } from "../../src/base/errors";
import { noKeys } from "../../src/base/crypto/data-keys";
import { hexId } from "../../src/base/ids";
import type { Member } from "../../src/member/member";
import { SeededRng } from "../../src/base/rng";
import { answerAsLeader, type Ask } from "../../src/service/backups/leader-calls";
import { Scheduler } from "../../src/service/backups/scheduler";
import { RecordService } from "../../src/service/records";
import type { BackupSchedule } from "../../src/destination/options";
import { SimulatedFolder } from "./backup-folder";
import { VirtualClock } from "./clock";
import { convertedCopy } from "./encryption";
import type { SimulatedHost } from "./host";
import { type FolderCopy, RestoreJudge } from "./restore-judge";
import type { SimulationOptions } from "./options";
import type { Referee } from "./referee";
import type { Truth } from "./truth";
import { claim } from "./violation";

const destination = "/backups";
const meanFaultPauseMs = 2_000;
const copiesMax = 2;
const patienceMs = 90_000;

/** What backups need from the run. */
interface Simulation {
  readonly options: SimulationOptions;
  readonly clock: VirtualClock;
  readonly truth: Truth;
  readonly referee: Pick<Referee, "leader">;
  trace(host: SimulatedHost | undefined, what: string): void;
  fail(error: unknown): void;
  pass(durationMs: number, until: () => boolean): boolean;
  begin(host: SimulatedHost, ask: (host: SimulatedHost) => Promise<unknown>): unknown;
}

/** An image of the database stands in for a snapshot in etcd's format. Like that, it does not depend on data keys. */
async function snapshotOf(member: Member): Promise<SnapshotSource> {
  const keysNow = () => member.storage.encryption.keys.all().map((key) => key.reveal());
  const keysBefore = keysNow();
  const image = await member.storage.housekeeping.holdImage();
  const keys = new Map([...keysBefore, ...keysNow()].map((key) => [key.toHex(), key]));
  if (keys.size === 0) return { ...image, alarms: [] };
  const encrypted = await image.read(0, image.bytes).finally(() => image.close());
  using database = convertedCopy(encrypted, [...keys.values()], noKeys);
  const bytes = database.serialize();
  const read = async (offset: number, length: number) => bytes.subarray(offset, offset + length);
  return { ...image, alarms: [], bytes: bytes.length, read, close: () => {} };
}

export class SimulatedBackups {
  readonly judge: RestoreJudge;
  readonly counts = {
    backups: 0,
    "backups of an encrypted member": 0,
    segments: 0,
    hangs: 0,
    "clock jumps": 0,
    "deleted files": 0,
  };
  readonly #rng: SeededRng;
  readonly #folder: SimulatedFolder;
  readonly #schedule: BackupSchedule;
  readonly #schedulers = new WeakMap<Member, Scheduler>();
  readonly #copies: FolderCopy[] = [];
  /** Ends the current fault. */
  #endFault: (() => void) | undefined;
  #isStarted = false;
  #stopped = false;

  constructor(private readonly simulation: Simulation) {
    const { clock, truth, options } = simulation;
    const rng = (this.#rng = new SeededRng(options.seed).fork(211));
    this.#folder = new SimulatedFolder(clock, rng.fork(1));
    this.judge = new RestoreJudge(truth, rng.fork(2), clock.wallMs());
    const when = ["3s", "10s", "1h"][rng.below(3)]!;
    this.#schedule = checkSchedule({
      when,
      to: [destination],
      keep: ["1", "3", "100", "100"][rng.below(4)]!,
      logInterval: "1s",
    });
  }

  /** Does what a server does when its member has started. */
  attach(host: SimulatedHost, member: Member): void {
    const { life, clock } = host;
    if (host.wallSkewMs !== 0 && member.raft.briefStatus().configuration.voters.length === 1) {
      const fromMs = Math.min(clock!.wallMs(), this.simulation.clock.wallMs());
      this.judge.trustedUntilMs = Math.min(this.judge.trustedUntilMs, fromMs);
    }
    const startHelper = () => this.#folder.startHelper((work) => host.enter(life, work));
    const catalog = new Catalog(new FolderStore(destination, { clock: clock!, startHelper }));
    const report = (message: string, fields?: object) =>
      this.simulation.trace(host, `${message} ${JSON.stringify(fields)}`);
    const scheduler = new Scheduler(
      {
        member,
        clock: clock!,
        rng: this.#rng.fork(1_000 * host.number + life),
        askSites: async () =>
          member.state.cluster.configuration().voters.map((id) => ({
            member: hexId(id),
            hasResponded: true,
            site: id === member.id ? { directory: host.name, machine: "" } : undefined,
          })),
        pin: () => snapshotOf(member),
        log: { info: report, warn: report, error: report },
        count: (work, result) => {
          if (result !== "success") return;
          this.counts[work === "backup" ? "backups" : "segments"]++;
          if (work === "backup" && member.storage.encryption.keys.active !== undefined)
            this.counts["backups of an encrypted member"]++;
        },
      },
      { catalog: () => catalog },
    );
    this.#schedulers.set(member, scheduler);
    answerAsLeader(member, (ask) => scheduler.answer(ask));
    let version = 0;
    const follow = (): void => {
      const stored = member.state.namedRecords.versionOf(backupScheduleKind, scheduleName);
      if (stored !== version) scheduler.tick();
      version = stored;
    };
    new RecordService(member).onChange(follow);
    clock!.defer(follow);
  }

  start(): void {
    this.#isStarted = true;
    this.#setSchedule();
    this.#nextFault();
  }

  /** Tries until some leader has stored the schedule. */
  #setSchedule(): void {
    const { simulation } = this;
    const host = simulation.referee.leader();
    const member = host?.member;
    if (member !== undefined && storedSchedule(member.state.namedRecords) !== undefined) return;
    simulation.clock.after(500, () => this.#setSchedule());
    if (member === undefined) return;
    const value = { schedule: this.#schedule, setAtMs: simulation.clock.wallMs() };
    host!.enter(host!.life, () => {
      new RecordService(member)
        .put(backupScheduleKind, scheduleName, value, { caller: thisMember })
        .catch((error: unknown) => error instanceof StoreError || simulation.fail(error));
    });
  }

  #nextFault(): void {
    const { clock } = this.simulation;
    clock.after(this.#rng.below(2 * meanFaultPauseMs), () => {
      if (this.#stopped) return;
      // Most faults wait for an archive, so that there is something to restore.
      if (this.counts.segments === 0 && this.#rng.below(8) > 0) return this.#nextFault();
      clock.after(this.#beginFault(), () => {
        if (this.#stopped) return;
        // As if all members were lost now, before anybody has seen the fault end.
        if (this.#copies.length < copiesMax && this.#rng.below(2) === 0) this.#copy();
        this.#endFault?.();
        this.#nextFault();
      });
    });
  }

  /** Returns how long the fault lasts. */
  #beginFault(): number {
    const { simulation } = this;
    const [rng, folder] = [this.#rng, this.#folder];
    const leader = simulation.referee.leader();
    const draw = rng.below(8);
    const durationMs = 1_000 + rng.below(6_000);
    this.#endFault = undefined;
    if (draw < 4 && leader !== undefined) {
      const jumpMs = (rng.below(3) === 0 ? -1 : 1) * [8_000, 30_000, 8 * 86_400_000][rng.below(3)]!;
      simulation.trace(leader, `its clock jumps by ${jumpMs} ms for ${durationMs} ms`);
      this.counts["clock jumps"]++;
      const nowMs = simulation.clock.wallMs();
      this.judge.suspectTimesMs.push(nowMs + durationMs, nowMs + durationMs + 4_000);
      leader.wallSkewMs += jumpMs;
      this.#endFault = () => void (leader.wallSkewMs -= jumpMs);
    } else if (draw < 6) {
      simulation.trace(undefined, "the backup folder hangs");
      this.counts.hangs++;
      folder.freeze();
      this.#endFault = () => folder.thaw();
      return rng.below(4) === 0 ? 25_000 : durationMs;
    } else if (draw === 6) {
      simulation.trace(undefined, "the backup folder fails");
      Object.assign(folder, { failingPermille: 50, deniesDeletes: rng.below(2) === 0 });
      this.#endFault = () => Object.assign(folder, { failingPermille: 0, deniesDeletes: false });
    } else {
      const path = [...folder.files.keys()].at(-1 - rng.below(8)) ?? "";
      simulation.trace(undefined, `somebody deletes ${path}`);
      if (folder.files.delete(path)) this.counts["deleted files"]++;
      return 0;
    }
    return durationMs;
  }

  #copy(promise: Pick<FolderCopy, "promisedRevision"> = {}): void {
    this.#copies.push({
      files: new Map(this.#folder.files),
      atMs: this.simulation.clock.wallMs(),
      ...promise,
    });
  }

  stopFaults(): void {
    this.#stopped = true;
    if (this.#isStarted) this.#copy();
    this.#endFault?.();
  }

  /** In a healthy cluster, a hung destination must raise the alarm and leave writes alone. Then all must recover. */
  finish(mustWrite: () => void): void {
    const { truth } = this.simulation;
    // A scripted run sets no schedule.
    if (!this.#isStarted) return;
    this.#until("the first backup", undefined, ({ newest }) => newest !== undefined);
    this.#folder.freeze();
    this.#until("the alarm for a hung destination", "back-up", ({ unrestorable }) => unrestorable === true);
    mustWrite();
    this.#folder.thaw();
    const isGreen = ({ failing, newest }: DestinationHealth) => !failing && newest !== undefined;
    const promisedRevision = truth.revision;
    this.#until("the end of the alarm", undefined, isGreen);
    for (const ask of ["archive", "check", "archive"] as const)
      this.#until(`green after ${ask}`, ask, isGreen, true);
    this.#copy({ promisedRevision });
    const series = new Set(
      [...this.#folder.files.keys()].flatMap((file) => parseFileName(file)?.series ?? []),
    );
    claim(series.size === 1, "backups: the cluster took its own files for another cluster's");
  }

  /** Waits until the leader reports a state. `ask` is sent to each leader; with `needsAnswer` one must have answered. */
  #until(
    what: string,
    ask: Ask | undefined,
    holds: (health: DestinationHealth) => boolean,
    needsAnswer = false,
  ): void {
    const { simulation } = this;
    let askedTerm = 0;
    let isAnswered = !needsAnswer;
    const came = simulation.pass(patienceMs, () => {
      const host = simulation.referee.leader();
      const member = host?.member;
      if (member === undefined) return false;
      const [health] = healthByDestination(member.state.namedRecords, simulation.clock.wallMs());
      if (health === undefined) return false;
      if (ask !== undefined && askedTerm !== member.view.term) {
        askedTerm = member.view.term;
        const asked = async () => {
          const [answer] = await this.#schedulers.get(member)!.answer(ask);
          if (answer !== undefined && answer.error === undefined) isAnswered = true;
          else if (needsAnswer) askedTerm = 0;
        };
        simulation.begin(host!, asked);
      }
      return isAnswered && holds(health);
    });
    claim(came, `backups: ${what}: not within ${patienceMs / 1_000} s in a healthy cluster`);
  }

  /** Must be called when the taps are removed, because they would take a replay for a member's work. */
  judgeRestores(): void {
    for (const copy of this.#copies) new VirtualClock().settle(this.judge.judge(copy));
  }
}
