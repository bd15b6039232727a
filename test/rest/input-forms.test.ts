/** Flags, variables, files, REST, commands and console forms accept the same durations, sizes and points in history. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseCommandLine } from "../../src/config/parse";
import { Visitor } from "../console/visitor";
import { scratchDir } from "../tools/server";
import { runCommand } from "./commands";
import { at, RestHarness } from "./harness";

let store: RestHarness;
let visitor: Visitor;
let serial = 0;
const file = join(scratchDir("input-forms"), "input.yaml");

beforeAll(async () => {
  store = await RestHarness.start();
  visitor = new Visitor(store.url);
  await store.ask("PUT", "/kv/colour", { body: "crimson" });
  await store.ask("PUT", "/moments/last%20good");
  await store.ask("PUT", "/kv/colour", { body: "teal" });
});
afterAll(() => store.stop());

const keelson = (...words: string[]) => runCommand(store.url, words);
const submit = async (page: string, action: string, fields: Record<string, string>) =>
  visitor.submit((await visitor.get(page)).form(action), fields);

function serverOptions(words: string[], variables = {}) {
  const parsed = parseCommandLine(words, variables);
  return parsed.kind === "server" ? parsed.options : undefined;
}

function written(yaml: string): string {
  writeFileSync(file, yaml);
  return file;
}

/** Each interface returns the amount that it read from the text, or undefined or NaN if it rejected the text. */
type Interfaces = Record<string, (text: string) => Promise<number | undefined> | number | undefined>;

function sameForms(interfaces: Interfaces, valid: Record<string, number>, invalid: readonly string[]): void {
  test.each(Object.entries(interfaces))("%s", async (_name, read) => {
    const found: Record<string, number | undefined> = {};
    for (const text of [...Object.keys(valid), ...invalid]) found[text] = (await read(text)) || undefined;
    expect(found).toStrictEqual({
      ...valid,
      ...Object.fromEntries(invalid.map((text) => [text, undefined])),
    });
  });
}

describe("durations", () => {
  const minutesIn = (ms: number | undefined) => ms && ms / 60_000;
  /** Rounding to ten minutes absorbs the time that the request takes. */
  const minutesUntil = (time: string) => 10 * Math.round((Date.parse(time) - Date.now()) / 600_000);
  const rollback = async (write: (key: string) => Promise<unknown>) => {
    const key = `key-${serial++}`;
    await write(key);
    const { rollbacks } = (await store.ask("GET", "/rollbacks")).json as {
      rollbacks: Record<string, string>[];
    };
    return minutesUntil(
      at(
        rollbacks.find((one) => one["key"] === key),
        "until",
      ),
    );
  };
  const moment = async (create: (name: string) => Promise<unknown>) => {
    await create("expiring");
    const { moments } = (await store.ask("GET", "/moments")).json as { moments: Record<string, string>[] };
    await store.ask("DELETE", "/moments/expiring");
    return minutesUntil(
      at(
        moments.find((one) => one["name"] === "expiring"),
        "until",
      ),
    );
  };
  sameForms(
    {
      "a flag in seconds": (text) => minutesIn(serverOptions([`--auth-token-ttl=${text}`])?.tokenTtlMs),
      "a variable": (text) =>
        minutesIn(serverOptions([], { ETCD_CORRUPT_CHECK_TIME: text })?.corruptCheckIntervalMs),
      "the configuration file": (text) => {
        const options = serverOptions(["--config-file", written(`auto-compaction-retention: ${text}`)]);
        return minutesIn(Number(at(options?.autoCompaction, "periodMs")));
      },
      "POST /leases": async (ttl) =>
        Number(at((await store.ask("POST", "/leases", { body: { ttl } })).json, "ttl")) / 60,
      "ctl lease grant": async (text) =>
        Number(/TTL\((\d+)s/.exec((await keelson("ctl", "lease", "grant", text)).out)?.[1]) / 60,
      "the lease form": async (ttl) => {
        const id = /[\da-f]{16}/.exec((await submit("/ui/leases/new", "/ui/leases/new", { ttl })).title)?.[0];
        return Number(at((await store.ask("GET", `/leases/${id}`)).json, "grantedTtl")) / 60;
      },
      "POST /rollbacks": (seconds) =>
        rollback((key) => store.ask("POST", "/rollbacks", { body: { key, value: "v", seconds } })),
      "rollback put": (text) => rollback((key) => keelson("rollback", "put", key, "v", "--after", text)),
      "PUT /moments": (until) => moment((name) => store.ask("PUT", `/moments/${name}`, { body: { until } })),
      "moment create": (text) => moment((name) => keelson("moment", "create", name, "--until", text)),
      "the moment form": (until) =>
        moment((name) => submit("/ui/moments", "/ui/moments/name", { name, until })),
    },
    { "1200s": 20, "30 min": 30, "1h30m": 90, "2 hours": 120, "1d": 1_440 },
    ["5 months", "1M", "soon"],
  );
});

describe("sizes", () => {
  const quota = async (set: (prefix: string) => Promise<unknown>) => {
    await set("sized/");
    const { json } = await store.ask("GET", "/quotas");
    await store.ask("DELETE", "/quotas?prefix=sized/");
    return Number(at(json, "quotas", 0, "limits", "bytes"));
  };
  sameForms(
    {
      "a flag": (text) => serverOptions([`--quota-backend-bytes=${text}`])?.quotaBytes,
      "a variable": (text) => serverOptions([], { ETCD_MAX_REQUEST_BYTES: text })?.requestBytesMax,
      "the configuration file": (text) =>
        serverOptions(["--config-file", written(`quota-backend-bytes: ${text}`)])?.quotaBytes,
      "PUT /quotas": (bytes) =>
        quota((prefix) => store.ask("PUT", `/quotas?prefix=${prefix}`, { body: { bytes } })),
      "quota set": (text) => quota((prefix) => keelson("quota", "set", "--prefix", prefix, "--bytes", text)),
      "an apply file": (text) =>
        quota((prefix) => keelson("apply", "-f", written(`quotas: [{prefix: ${prefix}, bytes: ${text}}]`))),
      "the quota form": (bytes) =>
        quota((name) => submit("/ui/space/quota", "/ui/space/quota/set", { name, bytes })),
    },
    { "500MB": 5e8, "0.5 GiB": 2 ** 29, "256Mi": 2 ** 28, "100000000": 1e8 },
    ["500M", "5mb", "big"],
  );
});

describe("points in history", () => {
  const printed = async (...words: string[]) => {
    const { out, error } = await keelson(...words);
    return out + error;
  };
  const rest = async (path: string, text: string) =>
    (await store.ask("GET", path + encodeURIComponent(text))).text;
  const page = async (path: string, text: string) =>
    (await visitor.get(path + encodeURIComponent(text))).text;

  /** The name of an interface, its output for a text, and what that output contains if the text means revision 2. */
  test.each<[string, (text: string) => Promise<string>, string]>([
    ["GET /revision", (text) => rest("/revision?at=", text), '"revision":"2"'],
    ["GET /kv", (text) => rest("/kv/colour?time=", text), "crimson"],
    ["GET /keys", (text) => rest("/keys?time=", text), "crimson"],
    ["GET /space/compaction", (text) => rest("/space/compaction?at=", text), '"revision":"2"'],
    [
      "PUT /moments",
      async (text) => (await store.ask("PUT", `/moments/m${serial++}`, { body: { at: text } })).text,
      '"revision":"2"',
    ],
    ["ctl get", (text) => printed("ctl", "get", "colour", "-w", "fields", "--rev", text), "crimson"],
    ["moment create", (text) => printed("moment", "create", `m${serial++}`, "--at", text), "at revision 2"],
    ["space compact", (text) => printed("space", "compact", text, "--dry-run"), "revision 2, written"],
    ["the key page", (text) => page("/ui/key?k=colour&rev=", text), "crimson"],
    ["the compaction page", (text) => page("/ui/space/compact?to=", text), "Compact at revision 2"],
  ])("%s", async (_name, run, atRevision2) => {
    for (const text of ["2", "last good"]) expect(await run(text)).toContain(atRevision2);
    // The store is younger than all of these times. The error shows how each was read.
    for (const text of ["2001-02-03 15:40", "2001-02-03T17:40:00+02:00", "2001-02-03 16:40 Europe/Paris"])
      expect(await run(text)).toContain("2001-02-03 15:40:00 UTC is older than the retained history");
    for (const text of ["90 min ago", "7d"])
      expect(await run(text)).toContain("is older than the retained history");
    expect(await run("last goof")).toMatch(/Moment \\?"last goof\\?" not found/);
    expect(await run("25:00")).toContain("a time such as 5 min ago");
  });

  test("a time in the future is rejected, except by the reads that have always accepted it", async () => {
    const time = new Date(Date.now() + 3_600_000).toISOString();
    for (const output of [
      await printed("space", "compact", time, "--yes"),
      await printed("ctl", "compaction", time),
      await printed("moment", "create", "later", "--at", time),
      await printed("export", "--at", time),
      await page("/ui/space/compact?to=", time),
      (await store.ask("POST", "/maintenance/compact", { body: { at: time } })).text,
    ])
      expect(output).toContain("is in the future");
    expect([await rest("/kv/colour?time=", time), await rest("/kv/colour?revision=", "2")]).toEqual([
      "teal",
      "crimson",
    ]);
  });

  test("a watch starts after the point", async () => {
    const headers = { accept: "application/x-ndjson" };
    const { text } = await store.ask("GET", "/watch?key=colour&time=last+good", {
      headers,
      leaveAfterFirst: true,
    });
    expect([text.includes("teal"), text.includes("crimson")]).toEqual([true, false]);
    expect((await store.ask("GET", "/watch?key=colour&time=now&revision=2")).status).toBe(400);
  });

  test("an unescaped plus sign of a zone is understood", async () => {
    const { text } = await store.ask("GET", "/revision?at=2001-02-03T17:40:00+02:00");
    expect(text).toContain("2001-02-03 15:40:00 UTC");
  });

  test.each([{ at: "0" }, { at: " " }, { at: "now", revision: "2" }])("%j compacts nothing", async (body) => {
    expect((await store.ask("POST", "/maintenance/compact", { body })).status).toBe(400);
    expect((await store.ask("GET", "/kv/colour?revision=2")).text).toBe("crimson");
  });
});

test("a plain number keeps its unit, and a converted one keeps its bounds", async () => {
  const rotation = '--log-rotation-config-json={"maxsize":"50MB","maxage":"2w"}';
  expect(
    serverOptions(["--heartbeat-interval=0x20", "--election-timeout=2s", "--auth-token-ttl=60"]),
  ).toMatchObject({
    heartbeatIntervalMs: 32,
    electionTimeoutMs: 2_000,
    tokenTtlMs: 60_000,
  });
  expect(
    JSON.stringify(serverOptions(["--enable-log-rotation", `--log-outputs=${file}`, rotation])),
  ).toContain('"maxSizeBytes":50000000,"maxAgeMs":1209600000');
  for (const flag of ["--election-timeout=1m", "--heartbeat-interval=1.5ms", rotation.replace("MB", "")])
    expect(serverOptions([flag])).toBeUndefined();
  for (const [seconds, detail] of [
    ["2d", "between 1 and 86400 seconds"],
    [86_401, "86400"],
    ["1.5s", "whole seconds"],
  ] as const) {
    const { json } = await store.ask("POST", "/rollbacks", { body: { key: "k", value: "v", seconds } });
    expect(json).toMatchObject({ status: 400, detail: expect.stringContaining(detail) });
  }
});

test("a time window is accepted in any form, but only if it is one of the recorded windows", async () => {
  const stepOf = async (window: string) =>
    Number(at((await store.ask("GET", `/series?window=${window}`)).json, "stepSeconds"));
  expect(await stepOf("1d")).toBe(await stepOf("24h"));
  expect(await stepOf("1d")).toBeGreaterThan(await stepOf("5+min"));
  expect(await keelson("top", "--window", "5 min", "-w", "json")).toMatchObject({ code: 0, error: "" });
  expect((await store.ask("GET", "/activity?window=2d")).status).toBe(400);
});

test("a future revision in compactAt is rejected with etcd's error", async () => {
  const { json } = await store.ask("GET", "/space?compactAt=999999");
  expect(at(json, "etcd", "message")).toBe("etcdserver: mvcc: required revision is a future revision");
});
