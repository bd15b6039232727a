import { expect, test } from "bun:test";
import { loggerOver, OncePerMinute, type LogOutput } from "./log";

class Collecting implements LogOutput {
  text = "";

  constructor(readonly isTerminal = false) {}

  write(text: string): void {
    this.text += text;
  }
}

test("lines are JSON with level, time and message", () => {
  const output = new Collecting();
  loggerOver([output]).info("ready to serve client requests", { memberId: 0x8e9e05c52164694dn, port: 2379 });
  const line = JSON.parse(output.text) as Record<string, unknown>;
  expect(line).toEqual({
    level: "info",
    ts: expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/),
    memberId: "10276657743932975437",
    port: 2379,
    msg: "ready to serve client requests",
  });
  expect(output.text).toEndWith("\n");
});

test("messages below the level are dropped", () => {
  const output = new Collecting();
  const log = loggerOver([output], { level: "warn" });
  log.debug("a");
  log.info("b");
  log.warn("c");
  log.error("d");
  expect(output.text.match(/"msg":"."/g)).toEqual(['"msg":"c"', '"msg":"d"']);
  const quiet = new Collecting();
  loggerOver([quiet], { level: "fatal" }).error("e");
  expect(quiet.text).toBe("");
});

test("secrets and bytes are never written", () => {
  const output = new Collecting();
  loggerOver([output]).warn("refused", {
    user: "root",
    password: "hunter2",
    token: "abc.1",
    key: "secret-key",
    value: new Uint8Array([1, 2, 3]),
    body: Buffer.from("secret-body"),
  });
  for (const secret of ["hunter2", "abc.1", "secret"]) expect(output.text).not.toContain(secret);
  expect(output.text).toContain('"body":"11 bytes"');
});

test("a terminal gets text, a file JSON, and both at once", () => {
  const terminal = new Collecting(true);
  const file = new Collecting();
  loggerOver([terminal, file]).error("it broke", {
    error: new Error("why it did"),
    count: 2,
    text: "two words",
  });
  expect(JSON.parse(file.text)).toMatchObject({ level: "error", error: "why it did" });
  expect(terminal.text).toContain("it broke");
  expect(terminal.text).toContain('"why it did"');
  expect(terminal.text).toContain('"two words"');
  expect(terminal.text).toMatch(/\n {4}.*at /);
  expect(() => JSON.parse(terminal.text) as unknown).toThrow();
});

test("text without colours is plain", () => {
  const output = new Collecting();
  loggerOver([output], { format: "console" }).warn("slow", { path: "/a", absent: undefined, ids: [1n] });
  expect(output.text).toMatch(/^\d{4}-[\d-]+T[\d:.]+Z warn {2}slow path=\/a ids=\["1"\]\n$/);
});

test("a repeated message is logged once a minute, with the suppressed count", () => {
  let nowMs = 0;
  const once = new OncePerMinute(() => nowMs);
  const logged: number[] = [];
  const log = (suppressed: number): void => void logged.push(suppressed);
  once.run("disk full", log);
  once.run("disk full", log);
  once.run("other", log);
  nowMs = 59_999;
  once.run("disk full", log);
  nowMs = 60_000;
  once.run("disk full", log);
  expect(logged).toEqual([0, 0, 2]);
});

test("terminal-only messages are omitted from files and from JSON output", () => {
  const terminal = new Collecting(true);
  const file = new Collecting();
  loggerOver([terminal, file]).tellTerminal("hello\n");
  loggerOver([file], { format: "console" }).tellTerminal("hello\n");
  expect([terminal.text, file.text]).toEqual(["hello\n", ""]);
  const json = new Collecting(true);
  loggerOver([json], { format: "json" }).tellTerminal("hello\n");
  expect(json.text).toBe("");
});

test("the full list of settings is omitted on a terminal", () => {
  const terminal = new Collecting(true);
  const file = new Collecting();
  loggerOver([terminal, file]).info("starting keelson", { pid: 7, flags: { name: "m1" } });
  expect(terminal.text).not.toContain("m1");
  expect(file.text).toContain('"flags":{"name":"m1"}');
});

test.each([false, true])("characters that a terminal interprets are escaped (terminal: %j)", (isTerminal) => {
  const output = new Collecting(isTerminal);
  loggerOver([output]).warn("slow request", { user: "a\u202eb\u009bc" });
  expect(output.text).toContain("a\\u202eb\\u009bc");
});
