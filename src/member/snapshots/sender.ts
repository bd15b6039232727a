/**
 * Sends snapshots to followers that need entries which the log no longer has. The leader opens an image (a
 * point-in-time view) of its database file, and announces it through Raft. The followers download it, each at a
 * limited rate. All of them share one image. It is kept for a while after the last read, so that a follower
 * whose connection broke can resume.
 */
import type { Raft } from "../../consensus/raft";
import type { SnapshotPosition } from "../../consensus/types";
import type { LogIndex, MemberId } from "../../base/ids";
import {
  diskReserveBytes,
  snapshotBytesPerSecond,
  snapshotPieceBytes,
  snapshotRetryMsMax,
  snapshotSilenceMs,
} from "../../base/limits";
import type { Clock, DatabaseImage, Disk } from "../../ports";
import { configurationIn, dataName, encodeManifest, manifestName } from "./manifest";

interface SnapshotSenderParts {
  readonly raft: Raft;
  readonly clock: Clock;
  readonly disk: Disk;
  readonly dataDirectory: string;
  /** Opens a point-in-time view of the database file, which later writes do not change. */
  readonly hold: () => Promise<DatabaseImage>;
  /** The first entry that the log still contains. */
  readonly firstIndex: () => LogIndex;
  /** Wakes the consensus loop, because Raft has new output. */
  readonly wake: () => void;
  /** Called when a snapshot could not be taken. */
  readonly onFailure?: (error: unknown) => void;
  readonly report: (level: "info" | "warn", message: string, fields?: Record<string, unknown>) => void;
}

/** A snapshot that followers may download. */
interface Offer {
  readonly position: SnapshotPosition;
  readonly image: DatabaseImage;
  readonly manifestName: string;
  readonly manifest: Uint8Array;
  readonly dataName: string;
  usedAtMs: number;
}

/** The transfer of a snapshot to one follower. */
interface Sending {
  readonly index: LogIndex;
  readonly startedAtMs: number;
  heardAtMs: number;
  doneBytes: number;
}

/** The progress of one follower's download, for the console and the API. */
export interface SendingStatus {
  readonly to: MemberId;
  readonly index: LogIndex;
  readonly doneBytes: number;
  readonly totalBytes: number;
}

const nothing = new Uint8Array(0);
const tickMs = 250;
const firstRetryMs = 1_000;
/**
 * How long a snapshot stays available after its last read. A follower whose connection broke can resume within
 * this time.
 */
const keepUnusedMs = 30_000;

export class SnapshotSender {
  readonly #parts: SnapshotSenderParts;
  #offer: Offer | undefined;
  /** True if Raft has asked for a snapshot and none has been announced yet. */
  #wanted = false;
  /** Set while a snapshot is being prepared: the index after which the log must keep all entries. */
  #preparingFrom: LogIndex | undefined;
  #retryMs = firstRetryMs;
  #notBeforeMs = 0;
  readonly #sending = new Map<MemberId, Sending>();
  readonly #buckets = new Map<MemberId, { tokens: number; atMs: number }>();
  #stopped = false;
  /** Counters for metrics. */
  succeeded = 0;
  failed = 0;
  sentBytes = 0;

  constructor(parts: SnapshotSenderParts) {
    this.#parts = parts;
  }

  start(): void {
    this.#parts.clock.after(tickMs, () => {
      if (this.#stopped) return;
      this.#tick();
      this.start();
    });
  }

  /** Called when Raft needs a snapshot for a follower. */
  wanted(): void {
    this.#wanted = true;
    this.#serve();
  }

  /** Called when a follower could not install the snapshot. The next attempt uses a new snapshot, after a pause. */
  refusedBy(from: MemberId): void {
    const sending = this.#sending.get(from);
    if (sending === undefined) return;
    this.#ended(from, sending, false);
    if (this.#offer?.position.index !== sending.index) return;
    this.#dropOffer();
    this.#backOff();
  }

  /** The log must keep all entries after this index, because a follower needs them after installing the snapshot. */
  get keepFrom(): LogIndex | undefined {
    const keep = this.#preparingFrom ?? (this.#sending.size > 0 ? this.#offer?.position.index : undefined);
    if (keep === undefined) return undefined;
    // When disk space is low, allow the log to be truncated past the snapshot. The follower will need a new snapshot,
    // but that is better than a full disk, which stops all writes.
    return this.#diskIsTight ? undefined : keep;
  }

  get #diskIsTight(): boolean {
    const { disk, dataDirectory } = this.#parts;
    try {
      return disk.freeBytes(dataDirectory) < 2 * diskReserveBytes;
    } catch {
      // If the free space cannot be measured, assume that there is enough.
      return false;
    }
  }

  get status(): SendingStatus[] {
    const offer = this.#offer;
    if (offer === undefined) return [];
    return Array.from(this.#sending, ([to, { index, doneBytes }]) => ({
      to,
      index,
      doneBytes,
      totalBytes: offer.image.bytes,
    }));
  }

  /**
   * Returns a piece of the snapshot's manifest or data file; see `PeerHandler` in `ports.ts`. May wait, to enforce the
   * follower's rate limit. Returns no bytes if the snapshot is no longer offered. The follower does not mistake that
   * for the end of the data file, because it knows the file's size from the manifest.
   */
  async readPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array> {
    const offer = this.#offer;
    if (offer === undefined || (name !== offer.manifestName && name !== offer.dataName)) {
      return nothing;
    }
    this.#heard(from, offer);
    if (name === offer.manifestName) return offer.manifest.subarray(offset, offset + bytesMax);
    const bytes = Math.max(0, Math.min(bytesMax, snapshotPieceBytes, offer.image.bytes - offset));
    await this.#takeTokens(from, bytes);
    if (this.#stopped || this.#offer !== offer) return nothing;
    const sending = this.#heard(from, offer);
    if (sending !== undefined) sending.doneBytes = Math.max(sending.doneBytes, offset + bytes);
    this.sentBytes += bytes;
    try {
      return await offer.image.read(offset, bytes);
    } catch (error) {
      this.#lost(offer, error);
      return nothing;
    }
  }

  /** Withdraws a snapshot after a read error. Its downloads fail, and the followers are later offered a new one. */
  #lost(offer: Offer, error: unknown): void {
    if (this.#offer !== offer) return;
    this.#dropOffer();
    this.#backOff();
    this.#parts.report("warn", "gave up a snapshot that members were reading", {
      index: offer.position.index,
      error: String(error),
    });
  }

  #heard(from: MemberId, offer: Offer): Sending | undefined {
    const nowMs = this.#parts.clock.monotonicMs();
    offer.usedAtMs = nowMs;
    const sending = this.#sending.get(from);
    if (sending !== undefined) sending.heardAtMs = nowMs;
    return sending;
  }

  /**
   * Waits until the follower's rate limit allows `bytes` more bytes. Each follower has a token bucket. Its capacity is
   * 100 ms worth of bytes, but at least `snapshotPieceBytes`.
   */
  async #takeTokens(from: MemberId, bytes: number): Promise<void> {
    const { clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    const capacity = Math.max(snapshotPieceBytes, snapshotBytesPerSecond / 10);
    const bucket = this.#buckets.get(from) ?? { tokens: capacity, atMs: nowMs };
    this.#buckets.set(from, bucket);
    const gained = ((nowMs - bucket.atMs) / 1_000) * snapshotBytesPerSecond;
    bucket.tokens = Math.min(capacity, bucket.tokens + gained) - bytes;
    bucket.atMs = nowMs;
    if (bucket.tokens >= 0) return;
    const waitMs = (-bucket.tokens / snapshotBytesPerSecond) * 1_000;
    await new Promise<void>((resolve) => void clock.after(waitMs, resolve));
  }

  #tick(): void {
    this.#watchSendings();
    this.#serve();
    const offer = this.#offer;
    if (offer === undefined || this.#sending.size > 0) return;
    const unusedMs = this.#parts.clock.monotonicMs() - offer.usedAtMs;
    if (unusedMs >= keepUnusedMs || (unusedMs >= snapshotSilenceMs && this.#diskIsTight)) this.#dropOffer();
  }

  /**
   * Ends a follower's snapshot transfer if Raft no longer waits for it. If a follower has been silent for too long,
   * tells Raft that its transfer failed. That follower is offered a snapshot again when it next responds.
   */
  #watchSendings(): void {
    const { raft, clock, wake } = this.#parts;
    const { role, progress } = raft.status();
    const nowMs = clock.monotonicMs();
    const waiting = new Set(progress.filter(({ state }) => state === "snapshot").map(({ id }) => id));
    for (const [to, sending] of this.#sending) {
      if (!waiting.has(to)) {
        const now = progress.find(({ id }) => id === to);
        this.#ended(to, sending, now !== undefined && now.match >= sending.index);
      } else if (nowMs - sending.heardAtMs >= snapshotSilenceMs) {
        this.#ended(to, sending, false);
        raft.reportSnapshot(to, false);
        wake();
      }
    }
    if (role !== "leader") this.#wanted = false;
  }

  #ended(to: MemberId, { startedAtMs, doneBytes }: Sending, ok: boolean): void {
    this.#sending.delete(to);
    this.#buckets.delete(to);
    if (ok) {
      this.succeeded++;
      this.#retryMs = firstRetryMs;
    } else this.failed++;
    const { report, clock } = this.#parts;
    const tookMs = Math.round(clock.monotonicMs() - startedAtMs);
    if (ok) report("info", "a member installed the snapshot", { to, doneBytes, tookMs });
    else report("warn", "a member did not install the snapshot that it was sent", { to, doneBytes, tookMs });
  }

  /**
   * If Raft wants a snapshot, announces the one in `#offer`. Prepares a new snapshot if there is no offer, or if the
   * log has been compacted past the offer's index.
   */
  #serve(): void {
    const { clock, firstIndex } = this.#parts;
    if (!this.#wanted || this.#stopped || this.#preparingFrom !== undefined) return;
    const offer = this.#offer;
    if (offer !== undefined && offer.position.index >= firstIndex() - 1) return this.#announce(offer);
    if (clock.monotonicMs() < this.#notBeforeMs) return;
    // Dropping the old snapshot aborts its downloads. Those followers are offered the new snapshot later.
    this.#dropOffer();
    this.#preparingFrom = firstIndex() - 1;
    this.#prepare().finally(() => {
      this.#preparingFrom = undefined;
    });
  }

  async #prepare(): Promise<void> {
    const { hold, clock, report } = this.#parts;
    const startedAtMs = clock.monotonicMs();
    let image: DatabaseImage | undefined;
    try {
      image = await hold();
      const digest = await image.digest();
      // Finds corrupt rows before the transfer. The follower checks them too, but only after the whole
      // download.
      await image.checkRows();
      if (this.#stopped) return image.close();
      const position = {
        index: image.appliedIndex,
        term: image.appliedTerm,
        configuration: configurationIn(image.members),
      };
      const offer = {
        position,
        image,
        manifestName: manifestName(position),
        manifest: encodeManifest(image, digest),
        dataName: dataName(digest),
        usedAtMs: clock.monotonicMs(),
      };
      this.#offer = offer;
      report("info", "took a snapshot for members that lag", {
        index: position.index,
        bytes: image.bytes,
        tookMs: Math.round(clock.monotonicMs() - startedAtMs),
      });
      this.#announce(offer);
    } catch (error) {
      image?.close();
      if (this.#stopped) return;
      this.#backOff();
      this.#parts.onFailure?.(error);
      report("warn", "could not take a snapshot for a member that lags, which waits for it", {
        error: String(error),
        retryMs: this.#notBeforeMs - clock.monotonicMs(),
      });
    }
  }

  #backOff(): void {
    this.#notBeforeMs = this.#parts.clock.monotonicMs() + this.#retryMs;
    this.#retryMs = Math.min(snapshotRetryMsMax, this.#retryMs * 2);
  }

  #announce(offer: Offer): void {
    const { raft, clock, wake } = this.#parts;
    this.#wanted = false;
    const nowMs = clock.monotonicMs();
    offer.usedAtMs = nowMs;
    raft.snapshotAvailable(offer.position);
    for (const { id, state } of raft.status().progress) {
      if (state !== "snapshot" || this.#sending.has(id)) continue;
      this.#sending.set(id, {
        index: offer.position.index,
        startedAtMs: nowMs,
        heardAtMs: nowMs,
        doneBytes: 0,
      });
    }
    wake();
  }

  #dropOffer(): void {
    this.#offer?.image.close();
    this.#offer = undefined;
  }

  stop(): void {
    this.#stopped = true;
    this.#dropOffer();
  }
}
