/** The conformance probes, on the reference first, which calibrates them, and on Keelson. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { GrpcClient } from "../tools/grpc-client";
import { startEtcd, startKeelson, type Server } from "../tools/server";
import { Context, probes, survivalProbes } from "./probes";

const subjects = [
  { kind: "a real etcd", start: startEtcd, reference: true },
  { kind: "keelson", start: startKeelson, reference: false },
] as const;

for (const subject of subjects) {
  describe(`wire probes on ${subject.kind}`, () => {
    let server: Server;
    let client: GrpcClient;

    beforeAll(async () => {
      server = await subject.start();
      client = new GrpcClient(server.url);
    });
    afterAll(async () => {
      client.close();
      await server.stop(3_000);
    });

    const applicable = subject.reference ? probes : [...probes, ...survivalProbes];
    for (const probe of applicable) {
      if (probe.number > 100 && process.env["KEELSON_TEST_SUBJECT"] === "etcd") continue;
      test(`probe ${probe.number}: ${probe.title}`, async () => {
        await probe.run(new Context(server, client, `probe-${probe.number}`));
        expect(server.exited).toBeUndefined();
      });
    }
  });
}
