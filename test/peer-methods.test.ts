/**
 * The names and bytes of all calls between members, as released. A cluster mixes releases during an upgrade, so add
 * samples here but never change one.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import type { Codec, PeerMethod } from "../src/member/requests/peer-method";
import { isTestFile } from "./tools/suites";

/** The bytes of a body, and what they decode to. */
type Body = readonly [bytes: Buffer, value: unknown];

const text = (written: string, value?: unknown): Body => [Buffer.from(written), value];
const json = (value: unknown): Body => text(JSON.stringify(value), value);
const hex = (digits: string, value: unknown): Body => [Buffer.from(digits, "hex"), value];
const raw = (digits: string): Body => hex(digits, Buffer.from(digits, "hex"));
const ones = (names: string) => Object.fromEntries(names.split(" ").map((name) => [name, 1]));
const none = text("");

const caller = { kind: "user", user: "alice" };
const waiting = { reason: "busy", message: "wait" };
const series = [json({ after: 4 }), json({ from: 5, points: [[1, null], null] })] as const;
const addition = text('{"type":"add","id":"a1","peerUrls":["http://m4:2380"],"isLearner":true}', {
  type: "add",
  id: 0xa1n,
  peerUrls: ["http://m4:2380"],
  isLearner: true,
});
const status = {
  id: "a1",
  role: "leader",
  version: "0.8.0",
  etcdVersion: "3.6.0",
  settingsHash: "ab",
  ...ones("term commit applied persisted firstIndex lastIndex revision compactedRevision keys databaseBytes"),
  ...ones("databaseBytesInUse logBytes longestStallMs memoryBytes watchers wallMs uptimeMs leaderChanges"),
  posture: { clientTls: true, peerTls: true, adminToken: false, loopbackOnly: false },
  roundTripsMs: { b2: 1 },
  followers: [],
  alarms: [],
  events: [],
  ...ones("lastTerm uncountedBytes"),
  outdated: [],
  isDamaged: false,
  isDiskFull: false,
  acceptsCertificates: false,
  scrub: {},
  conditions: [],
  encryption: { state: "off", progress: 1, pending: [] },
  pace: ones("requestP99Ms fsyncP99Ms stallMs roundTripMs cpuPercent requestsPerSecond"),
  recent: { ...ones("seconds served"), failures: [] },
  pausedJobs: [],
};
const report = {
  ...ones("coveredMs slowMs"),
  total: { of: {}, ...ones("requests samples writes failed found bytes busyMs timed totalMs longestMs") },
  methods: [],
  clients: [],
  prefixes: [],
  keys: [],
  loads: [],
  errors: [],
  causes: [],
  slowRequests: [],
  slowWatchers: [],
  connections: [],
  delays: [],
  counts: ones("slowRequests watchers slowWatchers grpcConnections httpConnections"),
};

const history = { mark: ones("index entries outcomes anchor"), agreedIndex: 1 };

const samples: Readonly<Record<string, readonly [request: Body, response: Body]>> = {
  activity: [json({ windowMs: 60_000 }), json(report)],
  "compare-history": [
    json({ history, differs: true }),
    json({ history, comparison: "forked", outvotes: true }),
  ],
  "audit-entries": [
    json({ kind: "login", text: "", before: "", user: "alice" }),
    json([
      {
        time: "2026-01-01T00:00:00.000Z",
        member: "m1",
        kind: "login",
        as: "user",
        user: "alice",
        remote: "",
        action: "Authenticate",
        detail: "",
        result: "ok",
      },
    ]),
  ],
  backups: [json({ ask: "back-up" }), json([{ destination: "/backups", archivedIndex: 7 }])],
  "change-membership": [addition, hex("120508a1012801", [{ ID: 0xa1n, isLearner: true }])],
  "check-master-key": [none, none],
  clock: [none, json([1_700_000_001_002.5, 1_700_000_001_000])],
  "console-cells": [json({ target: "/ui/", origin: "", caller }), json({ cells: [{ id: "a", text: "b" }] })],
  "console-day": series,
  "console-history": [
    json({ sessionId: "s", clears: true }),
    json({ steps: [{ atMs: 1, text: "Key added" }], dropped: 0 }),
  ],
  "console-log": [none, json([{ atMs: 1, level: "warn", text: "slow", count: 2 }])],
  "console-machine": [
    none,
    json({ ...ones("openFiles openFilesMax"), autoCompaction: true, syncs: true, certificates: [] }),
  ],
  "console-request": [
    json({
      method: "GET",
      target: "/ui/",
      headers: { host: "m1" },
      body: "",
      remote: "",
      origin: "",
      theme: "dark",
      zone: "UTC",
      caller,
      sessionId: "s",
      formToken: "t",
      isSignedIn: true,
    }),
    json({ status: 200, headers: {}, body: "b2s=" }),
  ],
  "console-series": series,
  "console-settings": [none, json([{ name: "name", value: "m1", from: "flag" }])],
  "backup-flags": [text("{}"), json({ schedule: '"off"', recipients: "age1a,age1b", isSuspended: true })],
  "backup-flags-vote": [none, json({ hash: "$2b$04$a" })],
  "setup-file-vote": [none, json({ hash: "$2b$04$a" })],
  "compare-stored": [none, none],
  "console-status": [none, json(status)],
  "shared-settings": [text("{}"), json({ version: "0.5.0", settings: { a: "1" }, tokenKey: "simple" })],
  "secret-rotation": [
    text("{}"),
    json({
      secrets: ["b", "a"],
      order: ["a", "b"],
      uptimeMs: 5,
      clients: [{ kind: "certificate", user: "web", address: "::1", secret: 1, isConnected: true, ageMs: 2 }],
    }),
  ],
  "data-keys": [text("{}"), json({ fingerprints: ["ab"], isActive: true, progress: 0.5 })],
  "exposed-data-keys": [json(["ab"]), none],
  "hash-kv": [json({ revision: 7 }), json({ hash: 123, compactRevision: -1 })],
  "stored-hashes": [json({ round: "2.1", index: 7 }), json({ hashes: { leases: "1-2-3" } })],
  "stored-verdict": [json({ outcome: "differs", parts: ["leases"] }), none],
  "is-disk-idle": [none, hex("01", true)],
  "judge-membership": [addition, text("learnerNotReady", "learnerNotReady")],
  "voter-evidence": [
    json(["a1"]),
    json({ leader: "a1", term: 2, applied: 7, persisted: 7, roundTripsMs: { a1: 1 } }),
  ],
  "leader-hold": [json({ term: 3 }), none],
  "leader-offer": [json({ priority: 5, isFit: true, reaches: 3 }), json({ priority: 0 })],
  "lease-time-to-live": [hex("4d00000000000000", [77n]), hex("0a000000000000000500000000000000", [10n, 5n])],
  "lease-times": [json(["4d", "4e"]), json([1_500, null])],
  "managed-probe": [
    json({ index: 7, term: 2 }),
    json({ size: 3, isHealthy: true, appliedIndex: 7, notices: [] }),
  ],
  "managed-request": [json({ kind: "scale", size: 5 }), json({ waiting })],
  "managed-waiting": [none, json([waiting])],
  "move-leader": [text("a1", 0xa1n), none],
  ping: [none, raw("")],
  "quota-usage": [
    text("{}"),
    json([
      {
        name: "q",
        state: "exceeded",
        ...ones("requestsPerSecond writeBytesPerSecond watches exceeded"),
        clients: [],
      },
    ]),
  ],
  "rechecked-status": [none, json({ ...status, isUnconfirmed: false })],
  "refuse-writes": [json(["2d8acd1c6af7f3bc"]), none],
  "renew-lease": [hex("3930000000000000", [12_345n]), hex("0000000000000000", [0n])],
  "renew-leases": [
    hex("4d000000000000004e00000000000000", [77n, 78n]),
    hex("0a00000000000000ffffffffffffffff", [10n, -1n]),
  ],
  restore: [
    json({ id: "00000000000000a1", stage: true }),
    json({ stagedBytes: 1, isStaged: true, coordinates: false, keepsAside: false, firstLoggedIndex: 1 }),
  ],
  "restore-writes": [
    json("00000000000000a1-1-1"),
    json({ writes: { words: [[3, 5]], first: 96, isIncomplete: false, isRunning: false, resetIndex: 0 } }),
  ],
  "rotate-data-key": [text("{}"), json(["ab"])],
  "short-of-room": [none, none],
  snapshots: [json({ ask: "read", name: "s", offset: 0, length: 2 }), raw("00ff")],
  "trial-restore": [
    json({ destination: "/backups" }),
    json({ obstacle: { reason: "a", isConfigured: true } }),
  ],
  "unfinished-undelete": [
    json({
      target: { kind: "namespace", name: "shop", apiPrefix: "/registry" },
      destination: "/b",
      series: "ab",
    }),
    json({ revisions: [7] }),
  ],
  watchers: [json({ key: "a" }), json({ watches: 1, clients: [{ user: "", address: "", watches: 1 }] })],
  "write-for-me": [
    raw("0806121509bcf3f76a1ccd8a2d10bcd281a1c3a5bbcf241803308ea696ffbc3160018201070a056b65792d30"),
    hex("0a0508ca031002", { kind: "put" }),
  ],
};

type Method = PeerMethod<unknown, unknown>;

/** The methods among the values of `exported`, also inside a table. */
function methodsIn(exported: object): Method[] {
  return Object.values(exported).flatMap((value: unknown) => {
    if (typeof value !== "object" || value === null) return [];
    return "request" in value && "timeoutMs" in value ? [value as Method] : methodsIn(value);
  });
}

const declared: string[] = [];
const methods: Method[] = [];
for (const path of new Glob("**/*.{ts,tsx}").scanSync({
  cwd: join(import.meta.dir, "../src"),
  absolute: true,
})) {
  if (isTestFile(path)) continue;
  const names = Array.from(
    readFileSync(path, "utf8").matchAll(/\bpeerMethod\(\s*"(.+?)"/g),
    ([, name]) => name!,
  );
  declared.push(...names);
  if (names.length > 0) methods.push(...methodsIn(await import(path)));
}

test("every call is declared once and has a sample", () => {
  expect(declared.toSorted()).toEqual(Object.keys(samples).toSorted());
});

function expectBody(codec: Codec<unknown>, [bytes, value]: Body): void {
  const decoded = codec.decode(bytes);
  expect({ value: decoded }).toMatchObject({ value });
  expect(codec.encode(decoded).toHex()).toBe(bytes.toHex());
}

test.each(Object.entries(samples))("%s reads and writes the released bytes", (name, [request, response]) => {
  const method = methods.find((one) => one.name === name);
  expect(method, "its declaration must be exported").toBeDefined();
  expectBody(method!.request, request);
  expectBody(method!.response, response);
});
