/** Whenever the status calls a destination healthy, restores a copy of it with one of the current keys alone. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { SeededRng } from "../../../../src/base/rng";
import { revisionOf } from "../../../check/describe";
import type { Calendar } from "../../../tools/calendar";
import type { Destinations } from "../destinations";
import { pick } from "../draw";
import type { Epoch } from "../epoch";
import type { Journal } from "../journal";
import type { Operator } from "../operator";
import { type DestinationJson, healthyIn, type Schedule } from "../schedule";
import { differenceAt, type StoredKey } from "./states";
import { newKeyFlag } from "../secrets";

interface Restored {
  readonly destination: string;
  readonly revision: number;
  readonly keys: readonly StoredKey[];
}

/** A restore costs about a second of CPU time, so an unchanged status is not tested more often than this. */
const repeatMs = 20_000;
/** The cluster's time may differ from the system clock by a second. */
export const clockErrorMs = 1_000;
const query = "SELECT key, value, mod_revision AS mod, (SELECT revision FROM store) AS revision FROM keys";

export class Restorable {
  /** True while the operator has damaged a destination, and the leader has not yet been asked to check it. */
  isSuspended = false;
  readonly #restored: Restored[] = [];
  #last = { facts: "", atMs: -Infinity };

  constructor(
    private readonly directory: string,
    private readonly journal: Journal,
    private readonly calendar: Calendar,
    private readonly operator: Operator,
    private readonly destinations: Destinations,
    private readonly schedule: Schedule,
    private readonly epochs: readonly Epoch[],
    private readonly rng: SeededRng,
  ) {
    journal.repeat(1_000, async () => {
      const healthy = await this.#healthy(false).catch(() => []);
      if (healthy.length === 0 || this.isSuspended) return;
      const facts = `${schedule.keys?.map(({ file }) => file).join()} ${epochs.length} ${healthy[0]!.series}`;
      if (facts === this.#last.facts && performance.now() < this.#last.atMs + repeatMs) return;
      await this.#restore(pick(rng, healthy));
      this.#last = { facts, atMs: performance.now() };
    });
  }

  /** Waits until the status calls the destination healthy, and tests that claim. */
  async check(destination: string, asksLeaderToCheck: boolean): Promise<void> {
    const claim = await this.journal.until(`${destination} is healthy`, async () =>
      (await this.#healthy(asksLeaderToCheck)).find((one) => one.destination === destination),
    );
    await this.#restore(claim);
  }

  async #healthy(check: boolean): Promise<DestinationJson[]> {
    const { keys } = this.schedule;
    const status = await this.schedule.status(check);
    if (keys === undefined || keys !== this.schedule.keys) return [];
    // A follower may not have applied the last change yet.
    const current = keys.map(({ recipient }) => recipient).sort();
    return (status.recipients ?? []).toSorted().join() === current.join() ? healthyIn(status) : [];
  }

  async #restore(claim: DestinationJson): Promise<void> {
    const { destination, series, newest, archivedUntil } = claim;
    const { destinations, journal } = this;
    const keys = this.schedule.keys!;
    const untilMs =
      Date.parse(archivedUntil ?? "") - clockErrorMs - (this.calendar.nowMs() - performance.now());
    // A forced recovery may already have discarded the last writes of an epoch that has ended.
    const operations = this.epochs.flatMap(({ isStopped, recorder }) =>
      isStopped ? [] : recorder.operations,
    );
    const archived = operations.filter(({ returnAt }) => returnAt < untilMs);
    const revisionMin = Math.max(Number(newest!.revision), ...archived.map((one) => revisionOf(one) ?? 0));
    const work = mkdtempSync(join(this.directory, "restore-"));
    const [copy, dataDir] = [join(work, "backups"), join(work, "data")];
    for (const name of destinations.names(destination)) {
      const bytes = destinations.read(destination, name);
      mkdirSync(dirname(join(copy, name)), { recursive: true });
      if (bytes !== undefined) writeFileSync(join(copy, name), bytes);
    }
    const identity = keys.length === 0 ? [] : [`--identity=${pick(this.rng, keys).file}`];
    journal.note(`test restore in ${work}: ${JSON.stringify(claim)} ${identity.join()}`);
    const key = newKeyFlag();
    let result = await this.operator.keelson(
      "snapshot",
      "restore",
      copy,
      `--series=${series}`,
      `--data-dir=${dataDir}`,
      "--bump-revision=0",
      key,
      ...identity,
    );
    if (result.code === 0) result = await this.operator.keelson("sql", dataDir, key, "-w", "json", query);
    if (result.code !== 0)
      return journal.check("healthy backups restore", [
        `${destination} is healthy, but: ${result.stderr.trim()}`,
      ]);
    const rows = JSON.parse(result.stdout) as (StoredKey & { revision: number })[];
    const revision = Number(rows[0]?.revision ?? 1);
    if (revision < revisionMin) {
      const problem = `${destination} restores revision ${revision}, but the status promises ${revisionMin}`;
      return journal.check("healthy backups restore", [problem]);
    }
    this.#restored.push({ destination, revision, keys: rows });
    rmSync(work, { recursive: true });
  }

  /** Compares the restored keys with the history. A revision can be in several epochs, so any of them may match. */
  compare(): void {
    const timelines = this.epochs.map((epoch) => epoch.timeline());
    for (const { destination, revision, keys } of this.#restored) {
      const differences = timelines.map((timeline) => differenceAt(timeline, revision, keys));
      const problems = differences.includes(undefined) ? [] : [`${destination}: ${differences.join("; ")}`];
      this.journal.check("healthy backups restore", problems);
    }
  }
}
