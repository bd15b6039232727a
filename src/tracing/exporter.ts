/** Queues encoded spans, and sends them to the collector in batches. Nothing that serves a request waits for it. */
import { create, toBinary } from "@bufbuild/protobuf";
import { concatBytes } from "../base/bytes";
import { messageOf } from "../base/errors";
import { type Logger, OncePerMinute } from "../base/log";
import type { CancelTimer, Clock } from "../base/ports";
import { keelsonVersion } from "../base/version";
import { type OtlpClient, retryDelayMsOf } from "../client/otlp-client";
import { Encoder } from "../proto/codec/encode";
import { ResourceSpansSchema, ScopeSpansSchema, type Span } from "../proto/gen/opentelemetry/trace_pb";
import { encodeField } from "../proto/wire";
import type { Attributes } from "./descriptions";
import { attributesOf } from "./spans";

export const dropReasons = ["rate_limit", "queue_full", "export_failed", "rejected"] as const;
export type DropReason = (typeof dropReasons)[number];

/** Every span is counted once, in one of these ways. */
export interface SpanCounts {
  exported(spans: number): void;
  dropped(reason: DropReason, spans: number): void;
}

export interface ExporterParts {
  readonly client: Pick<OtlpClient, "export" | "close">;
  readonly resource: Attributes;
  readonly clock: Pick<Clock, "after" | "monotonicMs">;
  readonly counts: SpanCounts;
  /** Logs a warning, and adds the address of the collector to it. */
  readonly warn: Logger["warn"];
}

export const queueBytesMax = 4 * 1024 ** 2;
/** A batch is sent as soon as it has this size. Collectors accept 4 MiB by default. */
export const batchBytes = 256 * 1024;
/** How long a smaller batch waits for more spans. This is also the pause after the first failure. */
export const batchDelayMs = 1_000;
/** The pause doubles with each consecutive failure, up to this. */
export const backoffMsMax = 30_000;
/** A collector can ask for a longer pause, but cannot turn tracing off until the next restart. */
export const retryDelayMsMax = 5 * 60_000;
/** A batch that the collector keeps refusing must not hold up the others. */
export const attemptsMax = 3;
/** How long a stopping member waits for the collector. */
export const stopWaitMs = 1_000;
const errorCharactersMax = 300;

/** The tags of `ExportTraceServiceRequest.resource_spans` and `ResourceSpans.scope_spans`. */
const resourceSpansTag = 0x0a;
const scopeSpansTag = 0x12;

interface Batch {
  /** Encoded `ScopeSpans` messages. Protobuf reads their concatenation as one message with all their spans. */
  readonly chunks: Uint8Array[];
  bytes: number;
  spans: number;
  attempts: number;
}

export class Exporter {
  readonly #encoder = new Encoder();
  readonly #resource: Uint8Array;
  readonly #scope: Uint8Array;
  readonly #warnings: OncePerMinute;
  /** Oldest first. All but the last are full, or have been sent before. */
  readonly #queue: Batch[] = [];
  #queuedBytes = 0;
  #sending: Promise<void> | undefined;
  #cancelTimer: CancelTimer | undefined;
  /** Undefined unless the last export has failed. */
  #pause: { readonly backoffMs: number; readonly requestedMs: number | undefined } | undefined;
  #isStopping = false;

  constructor(private readonly parts: ExporterParts) {
    const resource = { attributes: attributesOf(parts.resource) };
    const scope = { name: "keelson", version: keelsonVersion };
    this.#resource = toBinary(ResourceSpansSchema, create(ResourceSpansSchema, { resource }));
    this.#scope = toBinary(ScopeSpansSchema, create(ScopeSpansSchema, { scope }));
    this.#warnings = new OncePerMinute(() => parts.clock.monotonicMs());
  }

  /** Takes the spans of one request, or drops all of them. They are encoded at once, so the queue's size is known. */
  add(spans: Span[]): void {
    if (this.#isStopping) return this.parts.counts.dropped("export_failed", spans.length);
    if (this.#queuedBytes >= queueBytesMax) {
      this.parts.counts.dropped("queue_full", spans.length);
      return this.#warn("dropped spans because the trace collector is too slow");
    }
    const chunk = this.#encoder.encode(ScopeSpansSchema, { $typeName: ScopeSpansSchema.typeName, spans });
    let batch = this.#queue.at(-1);
    if (batch === undefined || batch.bytes >= batchBytes || batch.attempts > 0)
      this.#queue.push((batch = { chunks: [], bytes: 0, spans: 0, attempts: 0 }));
    batch.chunks.push(chunk);
    batch.bytes += chunk.length;
    batch.spans += spans.length;
    this.#queuedBytes += chunk.length;
    this.#schedule();
  }

  /** Sends what is queued, for at most {@link stopWaitMs}, unless the collector has asked for a pause. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#schedule();
    const late = Promise.withResolvers<"late">();
    const cancel = this.parts.clock.after(stopWaitMs, () => late.resolve("late"));
    while (this.#sending !== undefined && (await Promise.race([this.#sending, late.promise])) !== "late");
    cancel();
    this.#cancelTimer?.();
    for (const { spans } of this.#queue.splice(0)) this.parts.counts.dropped("export_failed", spans);
    this.parts.client.close();
  }

  #schedule(): void {
    const oldest = this.#queue[0];
    if (oldest === undefined || this.#sending !== undefined) return;
    const { backoffMs = batchDelayMs, requestedMs } = this.#pause ?? {};
    const isDue = this.#isStopping
      ? requestedMs === undefined
      : oldest.bytes >= batchBytes && this.#pause === undefined;
    if (isDue) return this.#sendOldest();
    const delayMs = Math.max(backoffMs, Math.min(requestedMs ?? 0, retryDelayMsMax));
    this.#cancelTimer ??= this.parts.clock.after(delayMs, () => this.#sendOldest());
  }

  #sendOldest(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    const batch = this.#queue.shift()!;
    this.#queuedBytes -= batch.bytes;
    this.#sending = this.#send(batch).then(() => {
      this.#sending = undefined;
      this.#schedule();
    });
  }

  async #send(batch: Batch): Promise<void> {
    const { chunks, spans } = batch;
    const { client, counts } = this.parts;
    const scopeSpans = encodeField(scopeSpansTag, concatBytes([this.#scope, ...chunks]));
    try {
      const { partialSuccess } = await client.export(
        encodeField(resourceSpansTag, concatBytes([this.#resource, scopeSpans])),
      );
      const rejected = Math.min(spans, Math.max(0, Number(partialSuccess?.rejectedSpans ?? 0n)));
      this.#pause = undefined;
      counts.exported(spans - rejected);
      counts.dropped("rejected", rejected);
      if (rejected > 0) this.#warn("the trace collector rejected spans", partialSuccess?.errorMessage);
      else if (partialSuccess?.errorMessage)
        this.#warn("the trace collector accepted spans with a warning", partialSuccess.errorMessage);
    } catch (error) {
      this.#backOff(batch, retryDelayMsOf(error));
      this.#warn("could not export spans to the trace collector", messageOf(error));
    }
  }

  /** A batch is sent again only if the collector asks for that. After a timeout, it may have the batch already. */
  #backOff(batch: Batch, requestedMs: number | undefined): void {
    const backoffMs = this.#pause ? Math.min(2 * this.#pause.backoffMs, backoffMsMax) : batchDelayMs;
    this.#pause = { backoffMs, requestedMs };
    const isRetried = requestedMs !== undefined && ++batch.attempts < attemptsMax && !this.#isStopping;
    if (!isRetried) return this.parts.counts.dropped("export_failed", batch.spans);
    this.#queue.unshift(batch);
    this.#queuedBytes += batch.bytes;
  }

  #warn(message: string, error?: string): void {
    if (this.#isStopping) return;
    this.#warnings.run(message, () =>
      this.parts.warn(message, error ? { error: error.slice(0, errorCharactersMax) } : {}),
    );
  }
}
