/** The stored state of a standby cluster, and what it means for reads, logins and times. */
import type { Revision } from "../../base/ids";
import type { SettingsTable, StoredValue } from "../database/settings-table";
import { markIntervalMs, type TimeMarks } from "../history/time-marks";
import { arrivalToleranceMs, type Delay, delaysKind, withDelay } from "./delays";
import { hasOutdatedPasswords, isPartial, lacksCopy, standbyKind, type StandbyRecord } from "./record";

export type StandbyReader = Omit<Standby, "save" | "update" | "confirm" | "end" | "endSuspension">;

export class Standby {
  readonly #record: CachedValue<StandbyRecord>;
  readonly #delays: CachedValue<readonly Delay[]>;

  constructor(
    settings: SettingsTable,
    private readonly store: { readonly revision: Revision },
    private readonly times: Pick<TimeMarks, "timeOf">,
  ) {
    this.#record = new CachedValue(settings.value(standbyKind));
    this.#delays = new CachedValue(settings.value(delaysKind));
  }

  /** Undefined if the cluster has never been a standby. */
  get record(): StandbyRecord | undefined {
    return this.#record.get();
  }

  /** The record, if the cluster is a standby now. */
  get active(): StandbyRecord | undefined {
    const { record } = this;
    return record?.role === "standby" ? record : undefined;
  }

  get lacksCopy(): boolean {
    return lacksCopy(this.record, this.store.revision);
  }

  /** If the store is a partial copy, the revision at which it will be complete. */
  get partialUntil(): Revision | undefined {
    const record = this.active;
    return record && isPartial(record, this.store.revision) ? record.gap!.untilRevision : undefined;
  }

  isPasswordSuspended(user: string): boolean {
    const access = this.active?.access;
    return hasOutdatedPasswords(access) && !access!.verifiedUsers.includes(user);
  }

  /** Called when a password is set locally, which is possible only if the source no longer supplies it. */
  endSuspension(user: string): void {
    if (!this.isPasswordSuspended(user)) return;
    const access = this.record!.access!;
    this.update({ access: { ...access, verifiedUsers: [...access.verifiedUsers, user] } });
  }

  /** The delay that makes the source's state at `timeMs` unknown, if any. */
  delayAt(timeMs: number): Delay | undefined {
    const ended = this.#delays.get()?.find(({ fromMs, untilMs }) => timeMs > fromMs && timeMs < untilMs);
    return ended ?? this.#ongoingDelay(timeMs);
  }

  /** The delay in which a revision arrived, if any. Its timestamp is then not the time of the write. */
  delayOf(revision: Revision): Delay | undefined {
    const contains = (delay: Delay) => revision > delay.fromRevision && revision <= delay.untilRevision;
    const ongoing = this.active && this.#ongoingDelay(this.times.timeOf(revision) ?? 0);
    return ongoing !== undefined && contains(ongoing) ? ongoing : this.#delays.get()?.find(contains);
  }

  /** When a revision was written. Undefined if that is not recorded, or if the revision arrived late. */
  writtenAtMs(revision: Revision): number | undefined {
    return this.delayOf(revision) === undefined ? this.times.timeOf(revision) : undefined;
  }

  /** The time up to which this cluster had all writes at `timeMs`. Without a source, that is `timeMs` itself. */
  completeUntilMs(timeMs: number): number {
    const delay = this.delayAt(timeMs);
    if (delay !== undefined && delay.fromMs > 0) return delay.fromMs;
    return this.active === undefined ? timeMs : timeMs - arrivalToleranceMs;
  }

  #ongoingDelay(timeMs: number): Delay | undefined {
    if (this.active === undefined) return undefined;
    const delay = this.#sinceConfirmation(timeMs);
    return timeMs > delay.fromMs + arrivalToleranceMs ? delay : undefined;
  }

  /** The period ends one mark interval later, because until then a lookup by time finds the start of the last batch. */
  #sinceConfirmation(timeMs: number): Delay {
    const { untilMs: fromMs = 0, revision: fromRevision = 0 } = this.record?.confirmed ?? {};
    return { fromMs, fromRevision, untilMs: timeMs + markIntervalMs, untilRevision: this.store.revision };
  }

  save(record: StandbyRecord): void {
    this.#record.set(record);
  }

  update(fields: Partial<StandbyRecord>): void {
    this.save({ ...this.record!, ...fields });
  }

  /** Records at `nowMs` that the store has all writes up to `untilMs`. A period in which the source was idle is no delay. */
  confirm(untilMs: number, nowMs: number): void {
    const delay = this.#ongoingDelay(nowMs);
    if (delay !== undefined && delay.untilRevision > delay.fromRevision) this.#addDelay(delay);
    this.update({ confirmed: { untilMs, revision: this.store.revision } });
  }

  /** Ends the standby at `nowMs`. What the source has written since the last confirmation stays unknown. */
  end(role: "promoted" | "recovered", nowMs: number): void {
    const delay = this.#ongoingDelay(nowMs);
    if (delay !== undefined) this.#addDelay(delay);
    this.update({ role, lastRevision: this.store.revision });
  }

  #addDelay(delay: Delay): void {
    this.#delays.set(withDelay(this.#delays.get() ?? [], delay));
  }
}

/** Every read of a key consults the record, so it is decoded only once. */
class CachedValue<Value> {
  #value: Value | undefined;

  constructor(private readonly stored: StoredValue<Value>) {}

  get(): Value | undefined {
    return this.stored.exists() ? (this.#value ??= this.stored.get()) : undefined;
  }

  set(value: Value): void {
    this.stored.set(value);
    // Decode it again: undefined fields would affect the order of fields, and a restarted member would store other bytes.
    this.#value = undefined;
  }
}
