import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import {
  closeSync,
  constants,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { until } from "../../../test/tools/until";
import { loggerOver, lostLogLines } from "../../base/log";
import { auditCondition } from "./audit-output";
import { BackgroundLog } from "./background-log";
import { openLogOutputs } from "./log-outputs";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "keelson-background-log-"));
});
afterEach(() => rmSync(folder, { recursive: true }));

test("a log file whose writes block loses lines, reports them later, and does not block the caller", async () => {
  const path = join(folder, "pipe");
  Bun.spawnSync(["mkfifo", path]);
  const reader = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const log = loggerOver(openLogOutputs([path], undefined, folder));
  const before = lostLogLines();
  for (let line = 0; line < 3_000; line++) log.info("filler", { text: "x".repeat(1_000) });
  expect(lostLogLines() - before).toBeGreaterThan(1_000);
  let text = "";
  const buffer = Buffer.alloc(65_536);
  await until("the loss is reported", () => {
    try {
      for (;;) text += buffer.toString("latin1", 0, readSync(reader, buffer));
    } catch (error) {
      expect(error).toMatchObject({ code: "EAGAIN" });
    }
    log.info("later");
    return text.includes("log lines were lost");
  });
  expect(text).toContain("the file system is not responding");
  log.finish();
  closeSync(reader);
});

test("an audit log whose writes block is reported before it drops an entry", async () => {
  const path = join(folder, "pipe");
  Bun.spawnSync(["mkfifo", path]);
  const reader = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const output = new BackgroundLog({ path, rotation: undefined });
  output.write("x".repeat(200_000));
  expect(auditCondition(output).state).toBe("verified");
  using _ = spyOn(performance, "now").mockImplementation(() => Bun.nanoseconds() / 1e6 + 60_000);
  expect([auditCondition(output).state, output.losses.isFailing]).toEqual(["failed", false]);
  await until("the entry is written", () => {
    try {
      readSync(reader, Buffer.alloc(65_536));
    } catch (error) {
      expect(error).toMatchObject({ code: "EAGAIN" });
    }
    return auditCondition(output).state === "verified";
  });
  closeSync(reader);
});

test("the Worker rotates and compresses files", async () => {
  const path = join(folder, "etcd.log");
  const rotation = { maxSizeBytes: 10, maxAgeMs: 0, backupsMax: 0, localTime: false, compress: true };
  const log = new BackgroundLog({ path, rotation });
  log.write("first line\n");
  log.write("second line\n");
  await until(
    "the file is compressed",
    () => readdirSync(folder).length === 2 && readdirSync(folder).some((name) => name.endsWith(".gz")),
  );
  const compressed = readdirSync(folder).find((name) => name.endsWith(".gz"))!;
  expect(gunzipSync(readFileSync(join(folder, compressed))).toString()).toBe("first line\n");
  await until("the line is written", () => readFileSync(path, "utf8") === "second line\n");
});

test("a file on the data directory's file system is written directly, and a wrong path is refused either way", () => {
  expect(openLogOutputs([join(folder, "a.log")], undefined, folder)[0]).not.toBeInstanceOf(BackgroundLog);
  expect(() => openLogOutputs(["/proc/no/such"], undefined, folder)).toThrow(
    "--log-outputs /proc/no/such: ENOENT",
  );
});
