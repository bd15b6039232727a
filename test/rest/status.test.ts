/** What the status, the health endpoints and the metrics say in states in which clients cannot work. */
import { create, toBinary } from "@bufbuild/protobuf";
import { afterEach, expect, test } from "bun:test";
import { GrpcClient } from "../../src/client/grpc-client";
import { examineCluster } from "../../src/service/status/doctor";
import { canWrite } from "../../src/service/status/verdict-types";
import { screenFor } from "../../src/command/framework/screen";
import { statusLines } from "../../src/command/inspect/status";
import { Store } from "../../src/migration/store";
import { newestLevel } from "../../src/base/feature-level";
import { MoveBatchSchema } from "../../src/proto/gen/keelson/move_pb";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { until } from "../tools/until";
import { RestHarness } from "./harness";

let member: RestHarness;
afterEach(() => member.stop());

async function get(path: string): Promise<string> {
  const response = await fetch(member.url + path);
  return `${response.status} ${await response.text()}`;
}

async function status() {
  const overview = (await member.ask("GET", "/overview?machines=true")).json as OverviewJson;
  const failures = examineCluster({ overview, problems: [] }).filter(({ state }) => state === "fail");
  return {
    overview,
    canWrite: canWrite(overview),
    text: statusLines(overview, screenFor("plain")).join("\n"),
    doctor: failures.map(({ text, fix }) => `${text} ${fix}`).join("\n"),
  };
}

test("the target of a migration is read-only until the cut-over, but stays live and ready", async () => {
  member = await RestHarness.start();
  using cleanUp = new DisposableStack();
  const client = cleanUp.adopt(new GrpcClient({ endpoints: [member.url] }), (opened) => opened.close());
  const move = (step: bigint, isLast: boolean) => {
    const data = toBinary(
      MoveBatchSchema,
      create(MoveBatchSchema, { fromRevision: 1n, revision: 1n, isLast }),
    );
    return client.call("moveIn", { source: 7n, step, data });
  };
  await move(0n, false);
  expect((await member.ask("PUT", "/kv/a", { body: "1" })).status).toBe(409);
  const during = await status();
  expect(during.overview.verdict).toMatchObject({ kind: "read-only", cause: "migration" });
  expect(during.canWrite).toBe(false);
  expect(during.text).toStartWith("Migration in progress: Read-only until cut-over.");
  expect(during.text).toMatch(/lags behind the source[^]*stale/);
  expect((await client.call("status", {})).errors).toEqual([expect.stringContaining("keelson migrate")]);
  expect(during.doctor).toContain("keelson migrate --release");
  expect(await get("/health")).toMatch(/^503 .*MIGRATION IN PROGRESS/);
  for (const probe of ["/livez", "/readyz", "/health?serializable=true", "/health?exclude=MIGRATION"])
    expect(await get(probe)).toStartWith("200");
  expect(await get("/metrics")).toContain('keelson_read_only{reason="migration"} 1');
  await move(1n, true);
  expect((await status()).canWrite).toBe(true);
  expect(await get("/health")).toStartWith("200");
});

test("a frozen source is not called corrupt", async () => {
  member = await RestHarness.start();
  using source = new Store("--from", { endpoints: [member.url] }, new AbortController().signal);
  await source.freeze(true);
  await until("the event is listed", async () =>
    /live-events[^]*Frozen by a migration/.test(await get("/ui/")),
  );
  const frozen = await status();
  expect(frozen.overview.verdict).toMatchObject({ kind: "read-only", cause: "frozen" });
  const refused = await member.ask("PUT", "/kv/a", { body: "1" });
  for (const text of [frozen.text, frozen.doctor, refused.text, await get("/ui/")]) {
    expect(text).toMatch(/frozen by a migration[^]*alarm disarm/i);
    expect(text).not.toMatch(
      /differs|replace the member|member remove|rejoin it|CORRUPT alarm (raised|is active)/,
    );
  }
  for (const probe of ["/health", "/readyz"])
    expect(await get(probe)).toMatch(/^503 [^]*frozen by a migration/);
  expect(await get("/metrics")).toMatch(/read_only\{reason="corrupt"\} 0\n.*reason="frozen"\} 1/);
  await source.freeze(false);
  expect((await status()).canWrite).toBe(true);
});

test("a member that applies nothing is reported as stalled", async () => {
  member = await RestHarness.start();
  const { housekeeping } = member.server.member.storage;
  Object.defineProperty(housekeeping, "holding", { value: true, configurable: true });
  const held = member.ask("PUT", "/kv/a", { body: "1" });
  await until("the stall is detected", () => member.server.member.health.stalls.current !== undefined);
  const stalled = await status();
  expect(stalled.canWrite).toBe(false);
  expect(stalled.text).toMatch(/^Writes stalled: default has not applied any committed entries for \d+ s/);
  expect(await get("/metrics")).toMatch(/keelson_write_stall_seconds\{cause="apply"\} [1-9]/);
  Reflect.deleteProperty(housekeeping, "holding");
  expect((await member.ask("PUT", "/kv/b", { body: "1" })).status).toBe(201);
  await held;
  await until("the stall is over", async () => (await status()).canWrite);
});

test("a log that does not sync fails /health and /readyz, but not the liveness probes", async () => {
  member = await RestHarness.start();
  Object.defineProperty(member.server.member.health.stalls, "current", {
    get: () => ({ cause: "log-sync", seconds: 5 }),
    set() {},
  });
  expect(await get("/health")).toMatch(/^503 .*WRITES STALLED: an fsync/);
  expect(await get("/readyz")).toMatch(/^503 [^]*\[-\]write_progress failed/);
  for (const probe of ["/livez", "/health?serializable=true", "/readyz?exclude=write_progress"])
    expect(await get(probe)).toStartWith("200");
});

test("the status shows the feature levels, and the console only on the member's page", async () => {
  member = await RestHarness.start();
  await member.server.member.reachesLevel(newestLevel);
  const { overview, text } = await status();
  expect([overview.featureLevel, overview.members[0]!.figures!.featureLevel]).toEqual([
    newestLevel,
    newestLevel,
  ]);
  expect(text).toMatch(new RegExp(`${overview.members[0]!.figures!.version}\\s+${newestLevel}\\s`));
  expect(text).toContain(`feature level ${newestLevel}`);
  expect((await get("/ui/")) + (await get("/ui/members"))).not.toMatch(/feature level/i);
  expect(await get(`/ui/members/${overview.members[0]!.id}`)).toMatch(
    new RegExp(`Highest feature level.*?>${newestLevel}<`),
  );
});
