import { afterEach, beforeEach, expect, test } from "bun:test";
import { constants as fileConstants, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { loggerOver, lostLogLines } from "../../base/log";
import { journal, journalEntry, openLogOutputs } from "./log-outputs";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "keelson-log-"));
});
afterEach(() => rmSync(folder, { recursive: true }));

const messages = (text: string) =>
  text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => (JSON.parse(line) as { msg: string }).msg);

test("files are appended to", () => {
  const path = join(folder, "server.log");
  loggerOver(openLogOutputs([path])).info("one");
  loggerOver(openLogOutputs([path])).info("two");
  expect(messages(readFileSync(path, "utf8"))).toEqual(["one", "two"]);
});

test("a file that cannot be opened is refused with its name and the reason", () => {
  const missing = join(folder, "no/such");
  expect(() => openLogOutputs([missing])).toThrow(`--log-outputs ${missing}: ENOENT`);
  expect(() => openLogOutputs([folder])).toThrow(`--log-outputs ${folder}: EISDIR`);
});

test.if(process.platform === "linux")("a full disk drops and counts lines without throwing", () => {
  const before = lostLogLines();
  const log = loggerOver(openLogOutputs(["/dev/full"]));
  log.info("one");
  log.error("two");
  expect(lostLogLines() - before).toBe(2);
});

test("output buffered for a full pipe is flushed before the process exits", async () => {
  const source = `
    import { loggerOver } from ${JSON.stringify(join(import.meta.dir, "../../base/log.ts"))};
    import { openLogOutputs } from ${JSON.stringify(join(import.meta.dir, "log-outputs.ts"))};
    const log = loggerOver(openLogOutputs(["stderr"]));
    for (let line = 0; line < 3000; line++) log.info("line " + line, { text: "x".repeat(100) });
    log.info("stopped");
    log.finish();
    process.exit(0);
  `;
  const script = `"$0" -e "$1" 2>&1 >/dev/null | { sleep 0.3; cat; }`;
  const child = Bun.spawn(["sh", "-c", script, process.execPath, source], { stdout: "pipe" });
  const text = await new Response(child.stdout).text();
  expect(messages(text)).toEqual([...Array.from({ length: 3000 }, (_, line) => `line ${line}`), "stopped"]);
});

test.if(process.platform === "linux")(
  "another writer that shares the log's pipe can keep writing",
  async () => {
    const source = `
    import { readFileSync } from "node:fs";
    import { openLogOutputs } from ${JSON.stringify(join(import.meta.dir, "log-outputs.ts"))};
    openLogOutputs(["stderr"]);
    console.log(/^flags:\\s*0*(\\d+)/m.exec(readFileSync("/proc/self/fdinfo/2", "utf8"))[1]);
  `;
    const script = `{ "$0" -e "$1" 2>&1 >&3 | cat; } 3>&1`;
    const child = Bun.spawn(["sh", "-c", script, process.execPath, source], { stdout: "pipe" });
    const flags = Number.parseInt(await new Response(child.stdout).text(), 8);
    expect(flags & fileConstants.O_NONBLOCK).toBe(0);
  },
);

test("the journal gets the line with its priority and the program's name", () => {
  const line = '{"level":"error","ts":"2026-01-02T03:04:05.678Z","msg":"it broke"}\n';
  const entry = journalEntry(line, "etcd").toString("latin1");
  const length = String.fromCharCode(line.length - 1, 0, 0, 0, 0, 0, 0, 0);
  expect(entry).toBe(`PRIORITY=3\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n${length}${line}`);
});

test("journal output fails without a journal, and undeliverable lines go to stderr", () => {
  expect(() => journal(() => constants.errno.ENOENT)).toThrow("this system has no systemd journal");
  const taken: string[] = [];
  let busy = false;
  const send = (bytes: Uint8Array): number => {
    if (busy) return constants.errno.EAGAIN;
    if (bytes.length > 0) taken.push(Buffer.from(bytes).toString("latin1"));
    return 0;
  };
  let otherwise = "";
  const output = journal(send, () => ({ isTerminal: true, write: (text) => void (otherwise += text) }));
  const log = loggerOver([output]);
  log.info("one");
  busy = true;
  log.info("two");
  expect(taken).toHaveLength(1);
  expect(taken[0]).toContain('"msg":"one"');
  expect(messages(otherwise)).toEqual(["two"]);
});
