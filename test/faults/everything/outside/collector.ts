/** The trace collector, with its faults. The members send it the spans of every request. */
import type { AddressInfo } from "node:net";
import { create, toBinary } from "@bufbuild/protobuf";
import { GrpcCode } from "../../../../src/base/errors";
import { ExportTraceServiceResponseSchema } from "../../../../src/proto/gen/opentelemetry/trace_pb";
import { frame } from "../../../tools/grpc-client";
import { mark } from "../draw";
import type { Journal } from "../journal";
import type { Secrets } from "../secrets";
import { GrpcFront, grpcReply, type Question, type Reply, textReply } from "./front";
import { marker } from "./marker";
import type { Passage, Trouble } from "./trouble";

const failures = [
  grpcReply(GrpcCode.unavailable, `the queue of ${marker("CollectorError")} is full`),
  grpcReply(GrpcCode.ok, "", Buffer.from(marker("CollectorBody"))),
  textReply(502, `<html><body>${marker("CollectorProxy")}</body></html>`),
];

const accepted = grpcReply(GrpcCode.ok, "", frame(Buffer.of()));
const partialSuccess = { rejectedSpans: 1n, errorMessage: `${marker("CollectorText")}: the span is too new` };
const rejected = grpcReply(
  GrpcCode.ok,
  "",
  frame(
    toBinary(ExportTraceServiceResponseSchema, create(ExportTraceServiceResponseSchema, { partialSuccess })),
  ),
);

export class Collector {
  acceptedRequests = 0;
  readonly #front: GrpcFront;

  constructor(
    trouble: Trouble,
    private readonly journal: Journal,
    private readonly secrets: Secrets,
  ) {
    this.#front = new GrpcFront(trouble, { failures, answer: this.#answer.bind(this) });
    this.#front.server.listen(0, "127.0.0.1");
  }

  flags(): string[] {
    return [
      "--enable-distributed-tracing",
      `--distributed-tracing-address=127.0.0.1:${(this.#front.server.address() as AddressInfo).port}`,
      "--distributed-tracing-sampling-rate=1000000",
    ];
  }

  #answer({ body }: Question, passage: Passage): Reply {
    const forbidden = { "a value": mark, "a password": this.secrets.tenantPassword };
    this.journal.check(
      "no values or secrets in traces",
      Object.entries(forbidden).flatMap(([what, text]) =>
        body.includes(text) ? `a span contains ${what}` : [],
      ),
    );
    if (passage.misses(Date.now())) return rejected;
    this.acceptedRequests++;
    return accepted;
  }

  close(): void {
    this.#front.close();
  }
}
