/**
 * Rewrites all rows to match the member's compression and encryption settings, in one pass over the table. Also removes
 * the dictionaries that no row needs, and compresses the rows whose compression was deferred. The progress is committed
 * together with the rows, so it is included when the database is sent to another member.
 */
import { Type } from "@sinclair/typebox";
import { hardeningFormat } from "../../base/feature-level";
import { jsonCodec, type JsonOf, optional } from "../database/codecs";
import { isDamage } from "../database/damage";
import { declareValue } from "../database/kinds";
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
  /** Rows after this one may be waiting for compression, whatever the form. Independent of the pass. */
  deferredAfter: optional(Type.Integer()),
  /** See {@link Conversion.lateBytes}. Independent of the pass. */
  lateBytes: Type.Optional(Type.Integer()),
});
type Pass = JsonOf<typeof PassShape>;

export const rowFormKind = declareValue({
  name: "row-form",
  codec: jsonCodec(PassShape),
  scope: "local",
  restore: "from-snapshot",
  rebase: "keep",
  export: "drop",
});

/** Describes a database that was never converted. */
const noPass: Pass = { form: uncompressed, after: 0, last: 0, startedAtMs: 0, firstDictionary: 0 };

export interface ConversionTarget {
  readonly compression: boolean;
  /** The member's wall clock. It decides only when dictionaries are replaced. */
  readonly nowMs: number;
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
  /** The uncompressed size of all rows that {@link compressDeferred} has ever rewritten. */
  lateBytes = 0;
  readonly #store: MvccStore;
  readonly #stored: StoredValue<Pass>;
  readonly #resealing: Resealing;
  #pass = noPass;

  constructor(settings: SettingsTable, store: MvccStore, resealing: Resealing) {
    this.#store = store;
    this.#resealing = resealing;
    this.#stored = settings.value(rowFormKind);
  }

  /** The settings must be loaded first. Until then, new rows are not compressed. */
  *load(): Generator<void, void> {
    const { rows, journal } = this.#store;
    this.#pass = this.#stored.get() ?? noPass;
    this.lateBytes = this.#pass.lateBytes ?? 0;
    const after = this.#pass.deferredAfter;
    if (after !== undefined) rows.deferred = { after, last: journal.position.nextSequence - 1 };
    yield* rows.dictionaries.load(this.#pass.firstDictionary);
    rows.codec.compresses = this.#pass.form.startsWith(compressed);
  }

  /** How much of the pass is done, from 0 to 1. It is 1 if none is in progress. */
  get progress(): number {
    const { after, last } = this.#pass;
    return after >= last ? 1 : after / last;
  }

  /** Whether {@link want} would begin a pass, or a pass is in progress, or a dictionary can be removed. */
  isPending(target: ConversionTarget): boolean {
    return this.#isPassDue(target) || this.hasRowsLeft || this.unusedDictionary !== undefined;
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
    return this.progress < 1 || this.#resealing.isPending;
  }

  /** Whether every row of every table is encrypted with the active data key or, if there is none, is unencrypted. */
  get isResealed(): boolean {
    const { sealer } = this.#store.journal;
    return (
      sealer.followsActiveKey && (!sealer.hasOtherForms || (this.resealedShare === 1 && !this.hasRowsLeft))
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
      compression && this.#store.journal.format >= hardeningFormat ? compressed : uncompressed,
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
    if (!this.#isPassDue(target)) return;
    const form = this.#formOf(target);
    const firstDictionary = rows.dictionaries.nextId;
    const last = journal.position.nextSequence - 1;
    const resizes = this.isResizing(target);
    this.#save({ form, after: 0, last, startedAtMs: target.nowMs, firstDictionary, resizes });
    rows.dictionaries.retireBelow(firstDictionary);
    rows.chooser.reset();
    rows.codec.compresses = form.startsWith(compressed);
    if (!rows.codec.compresses) rows.deferred = undefined;
  }

  /** Converts the next rows: at most `rowsMax`, and about `bytesMax` uncompressed bytes. */
  step(rowsMax: number, bytesMax: number): ConversionStep {
    const { rows, pins } = this.#store;
    const pass = this.#pass;
    // Rows must not be rewritten while another connection reads a snapshot, which relies on their bytes and checksums.
    if (pins.oldest < 0) return waitingStep;
    if (this.progress === 1) return this.#reseal(rowsMax, bytesMax);
    const { reached, oldBytes, newBytes } = rows.convert(pass.after, pass.last, rowsMax, bytesMax);
    this.#save({ ...pass, after: reached });
    return { waiting: false, oldBytes, newBytes };
  }

  /** At most this many rows are waiting for {@link compressDeferred}. */
  get deferredRows(): number {
    const { deferred } = this.#store.rows;
    return deferred === undefined ? 0 : deferred.last - deferred.after;
  }

  /** Like {@link step}, for the oldest rows whose compression was deferred. */
  compressDeferred(rowsMax: number, bytesMax: number): ConversionStep {
    const { rows, pins } = this.#store;
    const { deferred } = rows;
    if (deferred === undefined || pins.oldest < 0) return waitingStep;
    const { reached, oldBytes, newBytes } = rows.convert(deferred.after, deferred.last, rowsMax, bytesMax);
    deferred.after = reached;
    this.lateBytes += oldBytes;
    if (reached >= deferred.last) rows.deferred = undefined;
    return { waiting: false, oldBytes, newBytes };
  }

  /** Call this before each commit. */
  saveDeferred(): void {
    const deferredAfter = this.#store.rows.deferred?.after;
    const { lateBytes } = this;
    if (deferredAfter !== this.#pass.deferredAfter || lateBytes !== (this.#pass.lateBytes ?? 0))
      this.#save({ ...this.#pass, deferredAfter, lateBytes });
  }

  #reseal(rowsMax: number, bytesMax: number): ConversionStep {
    const { rows, journal } = this.#store;
    const before = journal.unflushedBytes;
    try {
      this.#resealing.step(rowsMax, bytesMax);
    } catch (error) {
      if (isDamage(error)) rows.damage ??= error.message;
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
