/** Builds the spans of a request that has ended, from the times in its `Trace`. */
import { emptyBytes } from "../base/bytes";
import type { Sample, Stage, Trace } from "../base/trace";
import { stageNames } from "../base/trace";
import {
  type AnyValue,
  type Attribute,
  type Span,
  type SpanEvent,
  SpanKind,
  StatusCode,
} from "../proto/gen/opentelemetry/trace_pb";
import type { Attributes, Description } from "./descriptions";
import { newSpanId } from "./ids";

export interface EndedRequest {
  readonly sample: Sample;
  readonly trace: Trace;
  readonly durationMs: number;
  /** The part of the duration before `trace` began, in which the password or token of a REST request was verified. */
  readonly loginMs: number;
  /** Unix time. */
  readonly startedAtMs: number;
  readonly server: Description;
  readonly operation: Description | undefined;
}

const stagesWithQueueFirst: readonly Stage[] = ["receive", "queue", "consensus", "execute", "respond"];

/** A request can wait in a queue before and after consensus. Its one span goes where it has waited longer. */
function orderOf(
  { writes, proposedAtMs, startedAtMs }: Trace,
  { receive, queue }: Record<Stage, number>,
): readonly Stage[] {
  const beforeProposalMs = proposedAtMs - startedAtMs - receive;
  return writes && beforeProposalMs > queue / 2 ? stagesWithQueueFirst : stageNames;
}

/** The bits of `Span.flags`: the span is sampled, it is known whether its parent is remote, and it is. */
const flagsOfLocalChild = 0x101;
const flagsOfRemoteChild = 0x301;

/** The server span, the operation's span below it if there is one, and below that a span for each stage that took time. */
export function spansOf({
  sample,
  trace,
  durationMs,
  loginMs,
  startedAtMs,
  server,
  operation,
}: EndedRequest): Span[] {
  const traceId = Buffer.from(sample.traceId, "hex");
  const startNs = BigInt(Math.round(startedAtMs * 1_000)) * 1_000n;
  const timeNs = (elapsedMs: number): bigint => startNs + BigInt(Math.round(elapsedMs * 1_000_000));
  const endNs = timeNs(durationMs);
  const span = (name: string, parentSpanId: Uint8Array, attributes: Attribute[]): Span => ({
    $typeName: "opentelemetry.proto.collector.trace.v1.Span",
    traceId,
    spanId: newSpanId(),
    traceState: sample.traceState,
    parentSpanId,
    name,
    kind: SpanKind.INTERNAL,
    startTimeUnixNano: startNs,
    endTimeUnixNano: endNs,
    attributes,
    events: [],
    status: undefined,
    flags: flagsOfLocalChild,
  });

  const root = span(server.name, emptyBytes, attributesOf(server.attributes));
  root.kind = SpanKind.SERVER;
  if (sample.parentSpanId !== undefined) {
    root.parentSpanId = Buffer.from(sample.parentSpanId, "hex");
    root.flags = flagsOfRemoteChild;
  }
  if (server.error !== undefined)
    root.status = {
      $typeName: "opentelemetry.proto.collector.trace.v1.SpanStatus",
      code: StatusCode.ERROR,
      message: server.error,
    };
  const work =
    operation === undefined ? root : span(operation.name, root.spanId, attributesOf(operation.attributes));
  const spans = work === root ? [root] : [root, work];

  const happened = (name: string, atMs: number) =>
    work.events.push(event(name, timeNs(loginMs + atMs - trace.startedAtMs)));
  if (trace.writes) happened("Send raft proposal", trace.proposedAtMs);
  if (trace.appliedAtMs > 0) happened("Receive raft result", trace.appliedAtMs);

  const stagesMs = trace.stages(durationMs - loginMs);
  const order = orderOf(trace, stagesMs);
  stagesMs.receive += loginMs;
  let elapsedMs = 0;
  let sinceNs = startNs;
  for (const stage of order) {
    const untilNs = timeNs(Math.min(durationMs, (elapsedMs += stagesMs[stage])));
    if (stagesMs[stage] === 0) continue;
    const child = span(stage, work.spanId, []);
    [child.startTimeUnixNano, child.endTimeUnixNano] = [sinceNs, untilNs];
    spans.push(child);
    sinceNs = untilNs;
  }
  return spans;
}

function event(name: string, timeUnixNano: bigint): SpanEvent {
  return { $typeName: "opentelemetry.proto.collector.trace.v1.SpanEvent", name, timeUnixNano };
}

export function attributesOf(attributes: Attributes): Attribute[] {
  const list: Attribute[] = [];
  for (const [key, given] of Object.entries(attributes)) {
    if (given === undefined) continue;
    const value: AnyValue = {
      $typeName: "opentelemetry.proto.collector.trace.v1.AnyValue",
      value: typedValueOf(given),
    };
    list.push({ $typeName: "opentelemetry.proto.collector.trace.v1.Attribute", key, value });
  }
  return list;
}

function typedValueOf(value: string | boolean | number | bigint): AnyValue["value"] {
  if (typeof value === "string") return { case: "stringValue", value };
  return typeof value === "boolean"
    ? { case: "boolValue", value }
    : { case: "intValue", value: BigInt(value) };
}
