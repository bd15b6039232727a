import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { slowTest } from "../../../test/tools/slow-test";
import { InvariantError } from "../../base/assert";
import { refuse } from "../../base/errors";
import { DamagedStateError } from "../../state/database/damage";
import { LogFailedError } from "../../storage/wal/errors";
import { exitReasonOf, isFatal } from "./exit-reason";

const folder = mkdtempSync(join(tmpdir(), "keelson-exit-"));
afterAll(() => rmSync(folder, { recursive: true }));

const systemError = (code: string, more: object) => Object.assign(new Error(code), { code, ...more });

test("only broken invariants, damaged data and failed syncs are fatal", () => {
  const fatal = [
    new InvariantError(),
    new DamagedStateError("row 1"),
    new LogFailedError(),
    systemError("SQLITE_CORRUPT", {}),
  ];
  const harmless = [refuse("compacted"), new TypeError(), systemError("EIO", { path: "/backups" }), "text"];
  expect([fatal.filter(isFatal), harmless.filter(isFatal)]).toEqual([fatal, []]);
});

test("the reason names the file that an error or its cause concerns", () => {
  const directories = { dataDirectory: "/data", walDirectory: "/wal" };
  const reasonOf = (error: Error) => exitReasonOf(error, directories);
  expect(reasonOf(new LogFailedError())).toEqual({
    file: "/wal",
    remedy: expect.stringContaining("check the disk"),
  });
  expect(
    reasonOf(new Error("--admin-token-file", { cause: systemError("EACCES", { path: "/token" }) })),
  ).toEqual({
    file: "/token",
    remedy: expect.stringContaining("access to this path"),
  });
  expect(reasonOf(systemError("EACCES", { syscall: "listen" }))).toBeUndefined();
});

slowTest(
  "a server survives an unhandled error, exits on a broken invariant, and names a damaged database",
  async () => {
    const preload = join(folder, "preload.ts");
    writeFileSync(
      preload,
      `import { assert } from ${JSON.stringify(join(import.meta.dir, "../../base/assert.ts"))};
    const faults = [
      () => void Promise.reject(new Error("a job failed")),
      () => setTimeout(() => { throw new Error("a timer failed"); }),
      () => setTimeout(() => assert(false, "an invariant is broken")),
    ];
    process.stdin.on("data", () => faults.shift()());`,
    );
    const data = join(folder, "data");
    const urls = ["--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0"];
    const run = async (): Promise<Record<string, string>[]> => {
      const command = [
        process.execPath,
        "--preload",
        preload,
        join(import.meta.dir, "../../main.ts"),
        `--data-dir=${data}`,
      ];
      await using child = Bun.spawn([...command, ...urls], {
        stdin: "pipe",
        stderr: "pipe",
        timeout: 100_000,
      });
      let text = "";
      // Each of these lines in the log triggers the next fault.
      const cues = ["ready to serve", "a job failed", "a timer failed"];
      for await (const piece of child.stderr) {
        text += Buffer.from(piece).toString();
        if (cues.length === 0 || !text.includes(cues[0]!)) continue;
        cues.shift();
        await Promise.all([child.stdin.write("go"), child.stdin.flush()]);
      }
      expect(await child.exited).toBe(1);
      return text
        .split("\n")
        .filter((line) => line.includes('"level":"error"'))
        .map((line) => JSON.parse(line));
    };
    const errors = await run();
    expect(errors.map(({ error }) => error!.split("\n")[0])).toEqual([
      "Error: a job failed",
      "Error: a timer failed",
      "InvariantError: an invariant is broken",
    ]);
    expect(errors[2]).toMatchObject({ file: data, remedy: expect.stringContaining("report it") });
    const database = join(data, "state-1", "state.db");
    for (const suffix of ["", "-wal"]) writeFileSync(database + suffix, "x".repeat(8_192));
    expect(await run()).toMatchObject([
      { msg: "could not start", file: database, remedy: expect.any(String) },
    ]);
  },
);
