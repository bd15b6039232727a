/**
 * Turns compression off while the processor is the bottleneck, and later compresses the rows that compaction has not
 * removed by then.
 */
import type { EntryCompressor } from "../../base/compression/entry-compressor";
import { accountingLevel } from "../../base/feature-level";
import type { Clock } from "../../base/ports";
import { isDamage } from "../../state/database/damage";
import type { StateMachine } from "../../state/state-machine";
import type { MemberOptions } from "../options";
import type { SpaceGuard } from "../space/space-guard";
import type { Defragmentation } from "./defragmentation";
import { ProcessorLoad } from "./processor-load";
import type { WritePace } from "./write-pace";

interface DeferredCompressionParts {
  readonly state: StateMachine;
  readonly options: Pick<MemberOptions, "bounds">;
  readonly clock: Clock;
  readonly compressor: Pick<EntryCompressor, "savesProcessor">;
  readonly space: () => Pick<SpaceGuard, "allowsUncompressed">;
  readonly pace: Pick<WritePace, "reset" | "schedule">;
  readonly defragmentation: Pick<Defragmentation, "runInBackground">;
}

/** A step takes one or two milliseconds. */
const stepRowsMax = 256;
const stepBytesMax = 256 * 1024;
const pauseMs = 1;
/** The file is shrunk if compression has freed more than this share of it. New rows soon fill fewer free pages. */
const freedShareMin = 1 / 16;

export class DeferredCompression {
  readonly #parts: DeferredCompressionParts;
  readonly #load: ProcessorLoad;
  #isRunning = false;
  /** What compression has saved since it last caught up. */
  #savedBytes = 0;
  /** The database in which a step has met a damaged row. */
  #damaged: unknown;

  constructor(parts: DeferredCompressionParts) {
    this.#parts = parts;
    this.#load = new ProcessorLoad(parts.clock);
  }

  /** Call this ten times a second. */
  tick(): void {
    const { state, compressor, pace } = this.#parts;
    this.#load.measure();
    compressor.savesProcessor = this.#load.isBusy && !this.#isUrgent;
    // An older release would never compress the deferred rows of a database that it receives.
    state.deferCompression(compressor.savesProcessor && state.featureLevel >= accountingLevel);
    if (this.#isRunning || !this.#isDue) return;
    this.#isRunning = true;
    pace.reset();
    this.#scheduleStep();
  }

  get #isUrgent(): boolean {
    return !this.#parts.space().allowsUncompressed;
  }

  get #isDue(): boolean {
    const { state } = this.#parts;
    if (state.conversion.deferredRows === 0 || this.#damaged === state.database) return false;
    // A compaction may remove the rows. A change of the data key must erase every page that is rewritten meanwhile.
    const yields = this.#load.isBusy || state.compactionPending || state.journal.sealer.hasOtherForms;
    return !yields || this.#isUrgent;
  }

  #scheduleStep(): void {
    this.#parts.pace.schedule(pauseMs, this.#isUrgent, () => {
      this.#isRunning = this.#isDue && this.#load.exclude(() => this.#step());
      if (this.#isRunning) this.#scheduleStep();
    });
  }

  /** Returns true if another step can follow. */
  #step(): boolean {
    const { state, options, defragmentation } = this.#parts;
    try {
      const step = state.compressionStep(options.bounds?.conversionRows ?? stepRowsMax, stepBytesMax);
      this.#savedBytes += step.oldBytes - step.newBytes;
      if (state.conversion.deferredRows > 0) return !step.waiting;
    } catch (error) {
      // The row store has already recorded the damage, and the member reports it as it does after a failed read.
      if (!isDamage(error)) throw error;
      this.#damaged = state.database;
      return false;
    }
    if (this.#savedBytes > freedShareMin * state.fileBytes) defragmentation.runInBackground();
    this.#savedBytes = 0;
    return false;
  }
}
