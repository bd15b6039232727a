/**
 * Rewrites all rows to match the member's compression and encryption settings, in one pass over the table. Also removes
 * the dictionaries that no row needs, and compresses the rows that release 0.4.0 has deferred. The progress is committed
 * together with the rows, so it is included when the database is sent to another member.
 */
import { Type } from "@sinclair/typebox";
import { guardedFormat } from "../../base/feature-level";
import { jsonCodec, type JsonOf, optional } from "../database/codecs";
import { isDamage } from "../database/damage";
import { declareValue, encodingFates } from "../database/kinds";
import type { Resealing } from "../database/resealing";
import type { SettingsTable, StoredValue } from "../database/settings-table";
import type { PrefixDictionary } from "./dictionaries";
import { prefixEndOf } from "./listing";
import type { MvccStore } from "./store";

/** Dictionaries hold parts of values that may have been deleted since. So they are replaced at this age. */
export const dictionaryLifetimeMs = 30 * 86_400_000;
const uncompressed = "uncompressed";
const compressed = "compressed";

const PassShape = Type.Object({
  /**
   * The form of all rows outside (`after`, `last`]: "compressed" or "uncompressed". If the data key has ever changed,
   * the sealer's epoch is appended.
   */
  form: Type.String(),
  after: Type.Integer(),
  last: Type.Integer(),
  startedAtMs: Type.Number(),
  /** Only the rows in (`after`, `last`] may still use a dictionary with a lower id. */
  firstDictionary: Type.Integer(),
  /** Whether the pass turns compression on or off. Other passes hardly change the size of the database. */
  resizes: Type.Optional(Type.Boolean()),
  /** Release 0.4.0 may have left the rows after this one uncompressed, whatever the form. Independent of the pass. */
  deferredAfter: optional(Type.Integer()),
  /** See {@link Conversion.lateBytes}. Independent of the pass. */
  lateBytes: optional(Type.Integer()),
});
type Pass = JsonOf<typeof PassShape>;

export const rowFormKind = declareValue({
  name: "row-form",
  codec: jsonCodec(PassShape),
  scope: "local",
  ...encodingFates,
});

/** Describes a database that was never converted. */
const noPass: Pass = { form: uncompressed, after: 0, last: 0, startedAtMs: 0, firstDictionary: 0 };

export interface ConversionTarget {
  readonly compression: boolean;
  /** The member's wall clock. It decides only when dictionaries are replaced. */
  readonly nowMs: number;
  /** Whether the database no longer needs the quota allowance of {@link Conversion.lateBytes}. */
  readonly endsAllowance?: boolean;
}

export interface ConversionStep {
  /** True if nothing could be done now. */
  readonly waiting: boolean;
  /** The stored sizes of the rewritten rows, before and after. */
  readonly oldBytes: number;
  readonly newBytes: number;
}

export const waitingStep: ConversionStep = { waiting: true, oldBytes: 0, newBytes: 0 };

export class Conversion {
  readonly #store: MvccStore;
  readonly #stored: StoredValue<Pass>;
  readonly #resealing: Resealing;
  #pass = noPass;
  /** The last row when the database was opened. No later one can be deferred. */
  #lastInherited = 0;

  constructor(settings: SettingsTable, store: MvccStore, resealing: Resealing) {
    this.#store = store;
    this.#resealing = resealing;
    this.#stored = settings.value(rowFormKind);
  }

  /** The settings must be loaded first. Until then, new rows are not compressed. */
  *load(): Generator<void, void> {
    const { rows, journal } = this.#store;
    this.#pass = this.#stored.get() ?? noPass;
    this.#lastInherited = journal.position.nextSequence - 1;
    yield* rows.dictionaries.load(this.#pass.firstDictionary);
    rows.codec.compresses = this.#pass.form.startsWith(compressed);
  }

  /** How much of the pass is done, from 0 to 1. It is 1 if none is in progress. */
  get progress(): number {
    const { after, last } = this.#pass;
    return after >= last ? 1 : after / last;
  }

  /** Whether {@link want} or {@link step} has work, or a dictionary can be removed. */
  isPending(target: ConversionTarget): boolean {
    return (
      this.#isPassDue(target) ||
      this.#endsAllowance(target) ||
      this.hasRowsLeft ||
      this.unusedDictionary !== undefined
    );
  }

  /** Whether rows are still to be compressed or decompressed, because the target's `compression` has changed. */
  isResizing(target: Pick<ConversionTarget, "compression">): boolean {
    return (
      this.#formOf(target).startsWith(compressed) !== this.#pass.form.startsWith(compressed) ||
      (this.#pass.resizes === true && this.progress < 1)
    );
  }

  /** Whether {@link step} has work. */
  get hasRowsLeft(): boolean {
    return this.deferredRows > 0 || this.progress < 1 || this.#resealing.isPending;
  }

  /** Whether every row of every table is encrypted with the active data key or, if there is none, is unencrypted. */
  get isResealed(): boolean {
    const { sealer } = this.#store.journal;
    return (
      sealer.followsActiveKey &&
      (!sealer.hasOtherForms || (this.resealedShare === 1 && !this.#resealing.isPending))
    );
  }

  /** Like {@link progress}, but 0 until a pass for the active data key has begun. */
  get resealedShare(): number {
    const { form } = this.#pass;
    const isCurrent =
      this.#store.journal.sealer.followsActiveKey && form === this.#withEpoch(form.split(" ")[0]!);
    return isCurrent ? this.progress : 0;
  }

  #withEpoch(form: string): string {
    const { epoch } = this.#store.journal.sealer;
    return epoch === 0 ? form : `${form} ${epoch}`;
  }

  /**
   * Compression stays off until the database's format is raised, because older releases must be able to open the
   * database until then.
   */
  #formOf({ compression }: Pick<ConversionTarget, "compression">): string {
    return this.#withEpoch(
      compression && this.#store.journal.format >= guardedFormat ? compressed : uncompressed,
    );
  }

  #isPassDue(target: ConversionTarget): boolean {
    const { form, startedAtMs } = this.#pass;
    if (form !== this.#formOf(target) || !this.#store.journal.sealer.followsActiveKey) return true;
    const isOld = Math.abs(target.nowMs - startedAtMs) >= dictionaryLifetimeMs;
    return isOld && this.progress === 1 && this.#store.rows.dictionaries.all().length > 0;
  }

  /** Begins a pass if one is due. From then on, new rows get the target's form. */
  want(target: ConversionTarget): void {
    const { rows, journal } = this.#store;
    journal.sealer.writeId();
    if (this.#endsAllowance(target)) this.#save({ ...this.#pass, lateBytes: undefined });
    if (!this.#isPassDue(target)) return;
    const form = this.#formOf(target);
    const firstDictionary = rows.dictionaries.nextId;
    const last = journal.position.nextSequence - 1;
    const resizes = this.isResizing(target);
    const deferredAfter = target.compression ? this.#pass.deferredAfter : undefined;
    const inherited = { deferredAfter, lateBytes: this.lateBytes };
    this.#save({ form, after: 0, last, startedAtMs: target.nowMs, firstDictionary, resizes, ...inherited });
    rows.dictionaries.retireBelow(firstDictionary);
    rows.chooser.reset();
    rows.codec.compresses = form.startsWith(compressed);
  }

  /** Converts the next rows: at most `rowsMax`, and about `bytesMax` uncompressed bytes. */
  step(rowsMax: number, bytesMax: number): ConversionStep {
    const { rows, pins } = this.#store;
    const pass = this.#pass;
    // Rows must not be rewritten while another connection reads a snapshot, which relies on their bytes and checksums.
    if (pins.oldest < 0) return waitingStep;
    if (this.deferredRows > 0) return this.#compressDeferred(rowsMax, bytesMax);
    if (this.progress === 1) return this.#reseal(rowsMax, bytesMax);
    const { reached, oldBytes, newBytes } = rows.convert(pass.after, pass.last, rowsMax, bytesMax);
    this.#save({ ...pass, after: reached });
    return { waiting: false, oldBytes, newBytes };
  }

  /** At most this many rows that release 0.4.0 wrote under load are waiting for compression. */
  get deferredRows(): number {
    return this.#lastInherited - (this.#pass.deferredAfter ?? this.#lastInherited);
  }

  /**
   * The uncompressed size of the deferred rows that have been rewritten, from which their quota allowance is computed.
   * Undefined if the database has no such allowance.
   */
  get lateBytes(): number | undefined {
    return this.#pass.lateBytes;
  }

  #endsAllowance({ endsAllowance = false }: ConversionTarget): boolean {
    return endsAllowance && this.lateBytes !== undefined && this.deferredRows === 0;
  }

  #compressDeferred(rowsMax: number, bytesMax: number): ConversionStep {
    const { deferredAfter = 0, lateBytes = 0 } = this.#pass;
    const last = this.#lastInherited;
    const { reached, oldBytes, newBytes } = this.#store.rows.convert(deferredAfter, last, rowsMax, bytesMax);
    this.#save({
      ...this.#pass,
      deferredAfter: reached < last ? reached : undefined,
      lateBytes: lateBytes + oldBytes,
    });
    return { waiting: false, oldBytes, newBytes };
  }

  #reseal(rowsMax: number, bytesMax: number): ConversionStep {
    const { rows, journal } = this.#store;
    const before = journal.unflushedBytes;
    try {
      this.#resealing.step(rowsMax, bytesMax);
    } catch (error) {
      if (isDamage(error)) rows.damage ??= error;
      throw error;
    }
    const bytes = journal.unflushedBytes - before;
    return { waiting: false, oldBytes: bytes, newBytes: bytes };
  }

  /** A dictionary that no row needs once the open transaction is committed. */
  get unusedDictionary(): PrefixDictionary | undefined {
    const { rows, index, pins } = this.#store;
    if (this.progress < 1 || pins.oldest < 0) return undefined;
    return rows.dictionaries
      .all()
      .find(
        ({ id, prefix }) =>
          rows.dictionaries.isRetired(id) || index.countEntries(prefix, prefixEndOf(prefix)) === 0,
      );
  }

  #save(pass: Pass): void {
    this.#stored.set(pass);
    this.#pass = pass;
  }
}
