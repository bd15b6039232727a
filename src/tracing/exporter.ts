/** Queues encoded spans, and sends them to the collector in batches. Nothing that serves a request waits for it. */
import { create, toBinary } from "@bufbuild/protobuf";
import { concatBytes } from "../base/bytes";
import { messageOf } from "../base/errors";
import { type Logger, OncePerMinute } from "../base/log";
import type { CancelTimer, Clock } from "../base/ports";
import { keelsonVersion } from "../base/version";
import type { OtlpClient } from "../client/otlp-client";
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
/** How long a smaller batch waits for more spans. This is also the pause after a failure. */
export const batchDelayMs = 1_000;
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
}

export class Exporter {
  readonly #encoder = new Encoder();
  readonly #resource: Uint8Array;
  readonly #scope: Uint8Array;
  readonly #warnings: OncePerMinute;
  /** Oldest first. All but the last are full. */
  readonly #queue: Batch[] = [];
  #queuedBytes = 0;
  #sending: Promise<void> | undefined;
  #cancelTimer: CancelTimer | undefined;
  #hasFailed = false;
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
    if (batch === undefined || batch.bytes >= batchBytes)
      this.#queue.push((batch = { chunks: [], bytes: 0, spans: 0 }));
    batch.chunks.push(chunk);
    batch.bytes += chunk.length;
    batch.spans += spans.length;
    this.#queuedBytes += chunk.length;
    this.#schedule();
  }

  /** Sends what is queued, for at most {@link stopWaitMs}. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#schedule();
    const late = Promise.withResolvers<"late">();
    const cancel = this.parts.clock.after(stopWaitMs, () => late.resolve("late"));
    while (this.#sending !== undefined && (await Promise.race([this.#sending, late.promise])) !== "late");
    cancel();
    for (const { spans } of this.#queue.splice(0)) this.parts.counts.dropped("export_failed", spans);
    this.parts.client.close();
  }

  #schedule(): void {
    const oldest = this.#queue[0];
    if (oldest === undefined || this.#sending !== undefined) return;
    const isDue = this.#isStopping || (oldest.bytes >= batchBytes && !this.#hasFailed);
    if (isDue) this.#sendOldest();
    else this.#cancelTimer ??= this.parts.clock.after(batchDelayMs, () => this.#sendOldest());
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

  /** A batch is never sent twice: after a timeout the collector may have it already, and newer spans are waiting. */
  async #send({ chunks, spans }: Batch): Promise<void> {
    const { client, counts } = this.parts;
    const scopeSpans = encodeField(scopeSpansTag, concatBytes([this.#scope, ...chunks]));
    try {
      const { partialSuccess } = await client.export(
        encodeField(resourceSpansTag, concatBytes([this.#resource, scopeSpans])),
      );
      const rejected = Math.min(spans, Math.max(0, Number(partialSuccess?.rejectedSpans ?? 0n)));
      this.#hasFailed = false;
      counts.exported(spans - rejected);
      counts.dropped("rejected", rejected);
      if (rejected > 0) this.#warn("the trace collector rejected spans", partialSuccess?.errorMessage);
    } catch (error) {
      this.#hasFailed = true;
      counts.dropped("export_failed", spans);
      this.#warn("could not export spans to the trace collector", messageOf(error));
    }
  }

  #warn(message: string, error?: string): void {
    if (this.#isStopping) return;
    this.#warnings.run(message, () =>
      this.parts.warn(message, error ? { error: error.slice(0, errorCharactersMax) } : {}),
    );
  }
}
