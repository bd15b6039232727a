/** Compares what the status says about the age of the backups with the files, and with the times of the writes. */
import { basename } from "node:path";
import { decodeManifest } from "../../../../src/backup/manifest";
import { parseSegmentName } from "../../../../src/backup/segment";
import { revisionOf } from "../../../check/describe";
import type { Calendar } from "../../../tools/calendar";
import type { Destinations } from "../destinations";
import type { Epoch } from "../epoch";
import type { Journal } from "../journal";
import { healthyIn, type Schedule } from "../schedule";
import { clockErrorMs, type Restorable } from "./restorable";

/** With the log archived every second, a loss of this much is about twice what the status may tolerate. */
export const clearlyOverdueMs = 60_000;

interface Write {
  readonly revision: number;
  /** The write was acknowledged at this time of the calendar, or earlier. */
  readonly atMs: number;
}

/** A restore reaches at most this revision, or the writes up to this time where a segment names no revision. */
interface Reach {
  readonly revision: number;
  readonly untilMs: number;
}

export class BackupAge {
  #writes: Write[] = [];
  #read: { epoch?: Epoch; operations: number } = { operations: 0 };

  constructor(
    private readonly journal: Journal,
    private readonly calendar: Calendar,
    private readonly destinations: Destinations,
    private readonly schedule: Schedule,
    private readonly restorable: Pick<Restorable, "isSuspended">,
    private readonly epochs: readonly Epoch[],
  ) {
    journal.repeat(1_000, async () => void (await this.check()));
  }

  /** Dates the writes since the last call. Call it before a leap, or they count as made after it. */
  noteWrites(): void {
    const epoch = this.epochs.at(-1);
    // A recovery may discard writes, and use their revisions again.
    if (epoch === undefined || epoch.isStopped) return void (this.#writes = []);
    if (epoch !== this.#read.epoch) [this.#writes, this.#read] = [[], { epoch, operations: 0 }];
    const { operations } = epoch.recorder;
    const offsetMs = this.calendar.nowMs() - performance.now();
    for (const operation of operations.slice(this.#read.operations))
      if (operation.kind === "put" && operation.outcome.kind === "replied")
        this.#writes.push({ revision: revisionOf(operation)!, atMs: operation.returnAt + offsetMs });
    this.#read.operations = operations.length;
  }

  /**
   * Tests the status of one member. Returns, by destination, the least age of the oldest write that a restore would lack.
   * The time is taken before the request and the files are read after it, so a slow test only finds less.
   */
  async check(): Promise<Map<string, number>> {
    const ages = new Map<string, number>();
    this.noteWrites();
    const [writes, nowMs] = [this.#writes, this.calendar.earliestMs()];
    const status = await this.schedule.status(false).catch(() => undefined);
    this.noteWrites();
    if (status === undefined || writes !== this.#writes || this.restorable.isSuspended) return ages;
    const upToDate = status.schedule?.logInterval === "1s" ? healthyIn(status) : [];
    for (const claim of status.destinations) {
      const reach = this.#reachOf(claim.destination);
      const lost = writes.find(({ revision, atMs }) => revision > reach.revision && atMs > reach.untilMs);
      const ageMs = Math.round(Math.max(0, nowMs - (lost?.atMs ?? nowMs)));
      ages.set(claim.destination, ageMs);
      const untrue = {
        "is up to date": upToDate.includes(claim) && ageMs > clearlyOverdueMs,
        "has a younger recovery point": ageMs > (claim.recoveryPointAgeMs ?? Infinity) + clockErrorMs,
        "is archived beyond it":
          (lost?.atMs ?? Infinity) < Date.parse(claim.archivedUntil ?? "") - clockErrorMs,
      };
      const problems = Object.entries(untrue).flatMap(([what, isClaimed]) => {
        if (!isClaimed) return [];
        this.journal.note(`revision ${lost!.revision} is ${ageMs} ms old, but: ${JSON.stringify(claim)}`);
        return `${claim.destination} lacks an acknowledged write for too long, but the status says that it ${what}`;
      });
      this.journal.check("age of the backups is true", problems);
    }
    return ages;
  }

  /** Follows the log from each complete backup. `restorable.ts` checks that the files hold what their names say. */
  #reachOf(destination: string): Reach {
    const names = this.destinations.names(destination);
    const reach = { revision: 0, untilMs: 0 };
    for (const name of names.filter((one) => one.endsWith(".json"))) {
      const manifest = this.destinations.read(destination, name);
      if (manifest === undefined || !names.includes(name.replace(/json$/, "db"))) continue;
      const backup = decodeManifest(name, manifest);
      const segments = names
        .filter((one) => one.startsWith(`log-${backup.series}/`))
        .flatMap((one) => parseSegmentName(backup.series, basename(one)) ?? [])
        .sort((a, b) => a.firstIndex - b.firstIndex);
      let index = backup.appliedIndex;
      reach.revision = Math.max(reach.revision, backup.revision);
      for (const { firstIndex, lastIndex, revision, untilMs } of segments) {
        if (firstIndex > index + 1) break;
        index = Math.max(index, lastIndex);
        reach.revision = Math.max(reach.revision, revision);
        if (revision === 0) reach.untilMs = Math.max(reach.untilMs, untilMs);
      }
    }
    return reach;
  }
}
