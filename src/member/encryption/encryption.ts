/**
 * Converts all of a member's files to the wanted form, and then retires the old data keys. The wanted form is encrypted
 * with the key ring's active data key, or unencrypted if there is no active key. Progress is not stored: after a crash,
 * each step works out what remains from the files, the key ring and the database's key table.
 */
import { join } from "node:path";
import type { DataKey } from "../../base/crypto/data-keys";
import { messageOf, refuse } from "../../base/errors";
import type { Raft } from "../../consensus/raft";
import type { Uses } from "../parts";
import type { Sealer } from "../../state/database/sealer";
import type { KeyRing } from "../../storage/encryption/key-ring";
import type { DurableLog } from "../../storage/wal/types";
import type { Housekeeping } from "../housekeeping/housekeeping";
import { diskIsFull, Pause } from "../housekeeping/pause";
import type { IndexSaver } from "../integrity/index-saver";
import type { MemberOptions } from "../options";
import type { PeerCalls } from "../requests/peer-calls";
import { chooseActiveKey, rotateDataKey } from "./active-key";
import { ExposedKeys } from "./exposed-keys";
import { convertFile, previewsFolderName, type RemainingConversions, surveyFiles } from "./files";
import { type EncryptionStatus, type Pending, pendingTexts } from "./status";

interface EncryptionParts extends Uses<"keyRing" | "ports" | "state" | "report"> {
  readonly options: MemberOptions;
  readonly raft: Pick<Raft, "status">;
  readonly log: DurableLog;
  readonly loop: { readonly logIsFull: boolean };
  readonly lifecycle: { readonly stopping: boolean };
  readonly housekeeping: Pick<
    Housekeeping,
    | "completeCheckpoint"
    | "conversion"
    | "eraseUnusedSpace"
    | "truncateLogTo"
    | "whenWritable"
    | "whyLogIsKept"
  >;
  readonly indexSaver: Pick<IndexSaver, "hasOtherForms">;
  readonly calls: Pick<PeerCalls, "answerLazily" | "call">;
  readonly databasePath: () => string;
  /** Whether a snapshot is being offered to other members. */
  readonly isSending: () => boolean;
  /** Whether a received snapshot or a restore is being turned into the next database. */
  readonly isInstalling: () => boolean;
  /** A counter that changes whenever this member may have received a file that it has not written itself. */
  readonly arrivals: () => number;
}

type Step = "exposed keys" | "master key" | "data key" | "database" | "log" | "files" | "old keys";

/** The time from a failed step to its next attempt. */
const retryMs = 5_000;
const stepMsMax = 3_600_000;
/** How long the leader keeps old log segments for a lagging follower. Without them, the follower needs a snapshot. */
const followersWaitMs = 30_000;
/**
 * Rotation by age waits this many times as long as the last conversion took. With a period that is shorter than a
 * conversion, the members would otherwise rewrite their data continuously, and never all be "encrypted".
 */
const restFactor = 4;
const restMsMax = 3_600_000;

export class Encryption {
  readonly #running = new Map<Step, { readonly ended: Promise<void>; readonly sinceMs: number }>();
  readonly #failures = new Map<Step, { readonly problem: string; readonly atMs: number }>();
  readonly #exposed: ExposedKeys;
  readonly #pause: Pause;
  #masterKeyAtMs = -Infinity;
  /** When the last conversion started, and how long rotation by age pauses after it. */
  #convertingSinceMs: number | undefined;
  #restsUntilMs = -Infinity;
  /** The first log segment that was begun while `key` was active. */
  #rolled:
    { readonly key: DataKey | undefined; readonly sequence: number; readonly atMs: number } | undefined;
  #hasPreviews = false;
  #surveyed: { readonly of: string; readonly survey: RemainingConversions } | undefined;
  readonly #previousStates = new Map<string, boolean>();
  #erasedShare = 0;
  #reportedState: EncryptionStatus["state"] | undefined;

  constructor(private readonly parts: EncryptionParts) {
    this.#exposed = new ExposedKeys(parts, () => this.rotate());
    this.#pause = new Pause(parts.ports.clock);
  }

  /** The keys for whatever writes or reads files in the data directory. */
  get keys(): KeyRing["keys"] {
    return this.parts.keyRing.keys;
  }

  get hasMasterKey(): boolean {
    return this.parts.keyRing.hasMasterKey;
  }

  /** Must be called at the start, and then every second. */
  check(): void {
    const { keyRing: ring, options, ports, state, report } = this.parts;
    const { clock } = ports;
    const { masterKeyIntervalMs = 60_000 } = options;
    this.#run("exposed keys", () => this.#exposed.report());
    const isInUse = ring.hasMasterKey || ring.isStored || state.journal.sealer.hasOtherForms;
    if (!isInUse && (this.#reportedState ?? "off") === "off") return;
    if (
      ring.hasMasterKey &&
      (!ring.isMasterKeyVerified || clock.monotonicMs() >= this.#masterKeyAtMs + masterKeyIntervalMs)
    )
      this.#run("master key", () => this.#rewrap());
    this.#run("data key", async () => {
      const isSettled =
        this.#reportedState === "encrypted" &&
        this.#pending().length === 0 &&
        clock.monotonicMs() >= this.#restsUntilMs;
      await chooseActiveKey({ ring, options, nowMs: clock.wallMs(), state, isSettled, report });
      await ring.saveUses();
    });
    this.#run("database", () => this.#eraseDatabase());
    this.#run("log", () => this.#replaceLog());
    this.#run("files", () => this.#convertFiles());
    this.#run("old keys", () => this.#retireKeys());
    this.#pause.note(this.#obstacle());
    this.#reportState();
  }

  /** Replaces the active data key now. Resolves with the fingerprints of all earlier keys, once the new one is stored. */
  async rotate(): Promise<string[]> {
    const { keyRing: ring, ports, report } = this.parts;
    this.#requireRunning();
    await rotateDataKey(ring, ports.clock.wallMs(), report);
    return this.keys.all().flatMap((key) => (key === this.keys.active ? [] : key.fingerprint));
  }

  /** Why the source of the master key failed when it was last asked. */
  get masterKeyProblem(): string | undefined {
    return this.#failures.get("master key")?.problem;
  }

  /** Why the steps after the conversion of rows are not advancing. */
  get pauseReason(): string | undefined {
    return this.#pause.reason;
  }

  #obstacle(): string | undefined {
    const { state, log, loop, housekeeping, isSending, ports } = this.parts;
    for (const [step, { sinceMs }] of this.#running)
      if (ports.clock.monotonicMs() > sinceMs + stepMsMax)
        return `the step "${step}" has been running for over an hour`;
    const pending = this.#pending();
    if (pending.length === 0 || pending.includes("rows")) return undefined;
    if (loop.logIsFull || state.journal.commitRefused) return diskIsFull;
    if (pending.includes("unused-space") && isSending()) return "a snapshot is being sent to another member";
    const index =
      pending.includes("log") && this.#rolled ? log.cutIndexFor(this.#rolled.sequence) : undefined;
    const held = pending.find((kind) => kind === "previews" || kind === "previous-state");
    return (
      (index === undefined ? undefined : housekeeping.whyLogIsKept(index)) ?? (held && pendingTexts[held])
    );
  }

  #run(step: Step, work: () => Promise<void>): void {
    const { ports, lifecycle, report } = this.parts;
    const { clock } = ports;
    const failure = this.#failures.get(step);
    if (this.#running.has(step) || clock.monotonicMs() < (failure?.atMs ?? -Infinity) + retryMs) return;
    const failed = (error: unknown): void => {
      const problem = `${step}: ${messageOf(error)}`;
      this.#failures.set(step, { problem, atMs: clock.monotonicMs() });
      if (!lifecycle.stopping && problem !== failure?.problem)
        report("warn", "an encryption operation failed and will be retried", { error: problem });
    };
    const ended = work().then(() => void this.#failures.delete(step), failed);
    this.#running.set(step, {
      ended: ended.finally(() => this.#running.delete(step)),
      sinceMs: clock.monotonicMs(),
    });
  }

  async #rewrap(): Promise<void> {
    const { keyRing, ports, report } = this.parts;
    if (await keyRing.rewrap(() => this.#requireRunning()))
      report(
        "info",
        "rewrapped the data keys; keelson status shows when the previous master key can be discarded",
        {
          masterKey: keyRing.masterKeyId,
        },
      );
    this.#masterKeyAtMs = ports.clock.monotonicMs();
  }

  /**
   * Erases the unused space of the database file, where old copies of rows remain after their conversion. The
   * conversion itself runs independently (`member/housekeeping/conversion.ts`).
   */
  async #eraseDatabase(): Promise<void> {
    const { state, housekeeping } = this.parts;
    const { sealer } = state.journal;
    const { epoch } = sealer;
    this.#erasedShare = 0;
    if (!sealer.hasOtherForms || !state.conversion.isResealed) return;
    await housekeeping.eraseUnusedSpace((done, total) => (this.#erasedShare = done / total));
    housekeeping.whenWritable(() => {
      if (this.#isUnchanged(sealer, epoch)) sealer.forgetOtherForms();
    });
  }

  #isUnchanged(sealer: Sealer, epoch: number): boolean {
    return this.parts.state.journal.sealer === sealer && sealer.epoch === epoch && sealer.followsActiveKey;
  }

  /**
   * Starts a new log segment with the active key, and has the older segments truncated. Log segments and previews are
   * short-lived, so they are replaced instead of converted.
   */
  async #replaceLog(): Promise<void> {
    const { keyRing: ring, log, loop, options, ports, housekeeping } = this.parts;
    if (ring.isLogCurrent || loop.logIsFull) return;
    const key = ring.keys.active;
    if (
      this.#rolled === undefined ||
      this.#rolled.key !== key ||
      log.cutIndexFor(this.#rolled.sequence) === undefined
    )
      this.#rolled = { key, sequence: await log.roll(), atMs: ports.clock.monotonicMs() };
    this.#hasPreviews = ports.disk.list(join(options.dataDirectory, previewsFolderName)).length > 0;
    const { sequence, atMs } = this.#rolled;
    if (log.oldestSequence >= sequence) return this.#hasPreviews ? undefined : ring.logBecameCurrent(key);
    const index = log.cutIndexFor(sequence);
    if (index === undefined) return;
    const isNeeded = this.parts.raft.status().progress.some(({ match }) => match < index);
    if (!isNeeded || ports.clock.monotonicMs() >= atMs + followersWaitMs) housekeeping.truncateLogTo(index);
  }

  /** A value that changes whenever the last survey of the files may have become out of date. */
  get #circumstances(): string {
    const { databasePath, arrivals } = this.parts;
    return [this.keys.active?.fingerprint, databasePath(), arrivals()].join();
  }

  /** Undefined if the files have to be surveyed again. */
  get #survey(): RemainingConversions | undefined {
    return this.#surveyed?.of === this.#circumstances ? this.#surveyed.survey : undefined;
  }

  async #convertFiles(): Promise<void> {
    const { options, databasePath, indexSaver } = this.parts;
    if (this.#survey?.pending.size === 0 && this.#survey.stagedKeys.size === 0) return;
    const parts = {
      ...this.parts,
      dataDirectory: options.dataDirectory,
      keys: this.keys,
      previousStates: this.#previousStates,
    };
    const survey = surveyFiles(parts, databasePath());
    if (indexSaver.hasOtherForms(databasePath())) survey.pending.add("files");
    this.#surveyed = { of: this.#circumstances, survey };
    const errors: unknown[] = [];
    for (const path of survey.stale) {
      this.#requireRunning();
      await convertFile(parts, path, () => this.#requireRunning()).catch((error: unknown) =>
        errors.push(error),
      );
    }
    if (errors.length > 0) throw errors[0];
  }

  /** The fingerprints of the keys to retire after the conversion: all but the active key and those of staged files. */
  #oldKeys(): string[] {
    const staged = this.#survey?.stagedKeys;
    return this.keys
      .all()
      .filter((key) => key !== this.keys.active && staged?.has(key.fingerprint) !== true)
      .map(({ fingerprint }) => fingerprint);
  }

  async #retireKeys(): Promise<void> {
    const { keyRing: ring, state, housekeeping } = this.parts;
    if (this.#pending().join() !== "keys" || (!ring.hasMasterKey && ring.keys.active !== undefined)) return;
    const { sealer } = state.journal;
    const { epoch } = sealer;
    // Make the database's key table durable first. Otherwise a power failure could bring back an earlier version of the
    // table, which still lists the retired keys.
    await housekeeping.completeCheckpoint();
    if (this.#pending().join() !== "keys" || !this.#isUnchanged(sealer, epoch)) return;
    await ring.retire(this.#oldKeys());
  }

  #pending(): Pending[] {
    const { keyRing: ring, state, log, isInstalling } = this.parts;
    const pending = new Set<Pending>();
    if (!state.conversion.isResealed) pending.add("rows");
    if (state.journal.sealer.hasOtherForms) pending.add("unused-space");
    if (!ring.isLogCurrent) {
      const isCut =
        this.#rolled?.key === ring.keys.active && log.oldestSequence >= (this.#rolled?.sequence ?? Infinity);
      if (this.#hasPreviews) pending.add("previews");
      if (!isCut || !this.#hasPreviews) pending.add("log");
    }
    if (ring.isStored) {
      for (const item of this.#survey?.pending ?? ["files" as const]) pending.add(item);
      if (isInstalling()) pending.add("transfer");
      if (this.#oldKeys().length > 0 || (!ring.hasMasterKey && ring.masterKeyId !== undefined))
        pending.add("keys");
    }
    return [...pending];
  }

  /** Does no I/O. */
  status(): EncryptionStatus {
    const { keyRing: ring, state } = this.parts;
    const { active } = ring.keys;
    const pending = this.#pending();
    const rowsPause = pending.includes("rows") ? this.parts.housekeeping.conversion.pauseReason : undefined;
    const problem =
      this.masterKeyProblem ??
      this.#failures.values().next().value?.problem ??
      (rowsPause && `row conversion is paused: ${rowsPause}`);
    const facts = {
      pending,
      masterKeyId: ring.masterKeyId,
      masterKeyVerified: ring.isMasterKeyVerified,
      dataKey: active && {
        id: active.id,
        fingerprint: active.fingerprint,
        createdAtMs: ring.activeSinceMs!,
        uses: active.uses,
      },
      dataKeyCount: ring.keys.all().length,
      problem,
      masterKeyFailing: this.masterKeyProblem !== undefined,
    };
    if (ring.hasMasterKey && active === undefined) {
      const reason = "the first data key has not been created yet";
      return { ...facts, state: "waiting", progress: 0, problem: problem ?? reason };
    }
    if (pending.length === 0)
      return { ...facts, state: ring.hasMasterKey ? "encrypted" : "off", progress: 1 };
    const rowsShare = pending.includes("rows") ? state.conversion.resealedShare : 1;
    const erasedShare = pending.includes("unused-space") ? this.#erasedShare : 1;
    const progress = 0.8 * rowsShare + (rowsShare === 1 ? 0.15 * erasedShare : 0);
    return { ...facts, state: ring.hasMasterKey ? "encrypting" : "decrypting", progress };
  }

  #reportState(): void {
    const { state, problem } = this.status();
    const [before, report] = [this.#reportedState, this.parts.report];
    this.#reportedState = state;
    if (state === before) return;
    const nowMs = this.parts.ports.clock.monotonicMs();
    const tookMs = nowMs - (this.#convertingSinceMs ?? nowMs);
    this.#restsUntilMs = nowMs + Math.min(restFactor * tookMs, restMsMax);
    this.#convertingSinceMs = state === "encrypting" ? nowMs : undefined;
    if (state === "waiting") report("warn", "the data directory is not encrypted yet", { reason: problem });
    else if (state === "encrypted") report("info", "the data directory is encrypted");
    else if (state === "off")
      report("info", "the data directory is no longer encrypted and does not require a master key");
  }

  #requireRunning(): void {
    if (this.parts.lifecycle.stopping) throw refuse("stopped");
  }

  /** Resolves when no file is being written. Does not wait for the source of master keys, which may hang. */
  async stop(): Promise<void> {
    this.#running.delete("master key");
    await Promise.all(this.#running.values().map(({ ended }) => ended));
  }
}
