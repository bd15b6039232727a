/** Tests `save` against a fake member, so that each test can choose how it answers. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { SmallDisk } from "../../../test/faults/disks";
import { ensureStrace } from "../../../test/tools/install";
import { keelsonCommand } from "../../../test/tools/server";
import { Remote } from "../inspect/remote";
import { save } from "./save";
import { makeSnapshot } from "./test-support";

const root = mkdtempSync(join(tmpdir(), "keelson-save-"));
let content: Buffer;
let asked: string[] = [];
let onDelete = (): void => {};
/** How many times the connection breaks when the state of the job is requested. */
let breaks = 0;

/** Whether downloads stop after some bytes. */
let stalls = false;

function stalled(): Response {
  const start = (controller: ReadableStreamDefaultController) => controller.enqueue(content.subarray(0, 100));
  return new Response(new ReadableStream({ start }), { status: 206 });
}

/** A response whose connection breaks before its end. */
function brokenOff(): Response {
  const pull = (controller: ReadableStreamDefaultController) => controller.error();
  return new Response(new ReadableStream({ pull }));
}

const server = Bun.serve({
  port: 0,
  hostname: "127.0.0.1",
  fetch(request) {
    const path = new URL(request.url).pathname;
    asked.push(`${request.method} ${path}`);
    const from = Number(/^bytes=(\d+)-$/.exec(request.headers.get("range") ?? "")?.[1]);
    if (path.endsWith("/content") && stalls) return stalled();
    if (path.endsWith("/content")) return new Response(content.subarray(from), { status: 206 });
    if (request.method === "DELETE") onDelete();
    if (path.endsWith("/jobs/1") && breaks-- > 0) return brokenOff();
    const result = { name: "n", member: "m", bytes: String(content.length) };
    const state = request.method === "POST" && breaks > 0 ? "running" : "done";
    return Response.json({ id: "1", state, ...(state === "done" && { result }) });
  },
});

beforeAll(async () => {
  content = readFileSync(await makeSnapshot(root));
});
afterEach(() => {
  asked = [];
  onDelete = () => {};
  stalls = false;
});
afterAll(() => {
  void server.stop(true);
  rmSync(root, { recursive: true });
});

function run(file: string, { endpoints = [server.url.origin], answerTimeoutMs = 30_000 } = {}) {
  return save(
    new Remote({ endpoints }, answerTimeoutMs, true),
    { file, member: undefined, keep: false },
    () => {},
  );
}

test("a saved snapshot is private to its owner, and exists before the member's copy is deleted", async () => {
  const file = join(root, "saved.db");
  let present = false;
  onDelete = () => {
    present = readdirSync(root).includes("saved.db");
  };
  expect(await run(file)).toMatchObject({ name: "n", member: "m", appliedIndex: 1 });
  expect(present).toBe(true);
  expect(statSync(file).mode & 0o777).toBe(0o600);
});

test("a download that stalls is resumed", async () => {
  stalls = true;
  const saving = run(join(root, "stalled.db"), { answerTimeoutMs: 500 });
  while (!asked.some((one) => one.endsWith("/content"))) await Bun.sleep(5);
  stalls = false;
  expect(await saving).toMatchObject({ appliedIndex: 1 });
});

test("the file and its directory entry are synced before the member's copy is deleted", async () => {
  const trace = join(root, "trace");
  let before = "";
  onDelete = () => {
    before = readFileSync(trace, "utf8");
  };
  const file = join(root, "synced.db");
  const command = [...keelsonCommand(), "snapshot", "save", file, "--endpoint", server.url.origin];
  // Without -z, an event of another thread during a call would split its line in two.
  const child = Bun.spawn([ensureStrace(), "-f", "-y", "-z", "-e", "trace=fsync", "-o", trace, ...command], {
    stdout: "ignore",
  });
  expect(await child.exited).toBe(0);
  const synced = [...before.matchAll(/fsync\(\d+<([^>]*)>\) += 0/g)].map(([, path]) => path);
  expect(synced).toEqual([`${file}.part`, root]);
});

test("the save survives a lost connection while the member creates the snapshot", async () => {
  breaks = 3;
  expect(await run(join(root, "broken.db"))).toMatchObject({ name: "n" });
  expect(asked.filter((one) => one.includes("jobs"))).toHaveLength(4);
});

test("a download interrupted by a signal leaves no files", async () => {
  stalls = true;
  const file = join(root, "ended.db");
  const command = [...keelsonCommand(), "snapshot", "save", file, "--endpoint", server.url.origin];
  const child = Bun.spawn(command, { stdout: "ignore" });
  while (!existsSync(`${file}.part`)) await Bun.sleep(10);
  child.kill("SIGTERM");
  expect(await child.exited).toBe(128 + constants.signals.SIGTERM);
  expect(readdirSync(root).filter((name) => name.startsWith("ended"))).toEqual([]);
});

test("the next server is tried when one hangs", async () => {
  using hanging = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: () => new Promise(() => {}) });
  const endpoints = [hanging.url.origin, server.url.origin];
  expect(await run(join(root, "second.db"), { endpoints, answerTimeoutMs: 2_000 })).toMatchObject({
    name: "n",
  });
});

test("a full disk is reported without a retry, and the partial file is removed", async () => {
  const disk = SmallDisk.mount(join(root, "small"), 1);
  try {
    disk.fill(16 * 1024);
    const refused = await run(join(disk.path, "saved.db")).then(() => "saved", String);
    expect(refused).toContain("ENOSPC");
    expect(refused).toMatch(/cannot write \S*saved\.db\.part/);
    expect(asked.filter((request) => request.endsWith("/content"))).toHaveLength(1);
    expect(readdirSync(disk.path)).toEqual(["ballast"]);
    expect(asked.at(-1)).toBe("DELETE /api/v1/snapshots/n");
  } finally {
    disk.unmount();
  }
});
