import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { identityOf } from "../../../storage/directory-identity";
import { lockDirectory } from "../../../storage/lock";
import { moveDirectory } from "./move-directory";

const scratch = fs.mkdtempSync(join(tmpdir(), "keelson-move-"));
afterAll(() => fs.rmSync(scratch, { recursive: true }));

function newMove() {
  const parent = fs.mkdtempSync(join(scratch, "d"));
  const [from, to] = [join(parent, "from"), join(parent, "to")];
  fs.mkdirSync(join(from, "log"), { recursive: true });
  fs.writeFileSync(join(from, "log/1"), "entry");
  const result = () => [fs.readdirSync(parent), fs.readFileSync(join(to, "log/1"), "utf8")];
  return { from, to, result };
}

test("within a file system, the directory is renamed, unless it is in use", async () => {
  const move = newMove();
  const { ino } = fs.statSync(move.from);
  const lock = lockDirectory(move.from);
  await expect(moveDirectory(move)).rejects.toThrow("is in use");
  lock.release();
  await moveDirectory(move);
  await moveDirectory(move);
  expect(move.result()).toEqual([["to"], "entry"]);
  expect(fs.statSync(move.to).ino).toBe(ino);
});

test.each([1, 2, 3, 4])(
  "between file systems, a crash at point %d leaves one usable directory at most",
  async (point) => {
    const move = newMove();
    let passed = 0;
    const mayCrash = () => {
      if (++passed === point) throw new Error("crash");
    };
    const rename = (from: string, to: string) => {
      if (from === move.from && to === move.to) throw Object.assign(new Error(), { code: "EXDEV" });
      mayCrash();
      fs.renameSync(from, to);
      mayCrash();
    };
    await expect(moveDirectory(move, rename)).rejects.toThrow("crash");
    expect(fs.existsSync(move.from) && fs.existsSync(move.to)).toBe(false);
    // The member may have been started in its old place meanwhile.
    if (point === 1) fs.writeFileSync(join(move.from, "log/1"), "newer");
    await moveDirectory(move, rename);
    expect(move.result()).toEqual([["to"], point === 1 ? "newer" : "entry"]);
  },
);

test("a data directory keeps its identity through moves between file systems, but not through a copy", async () => {
  const { from, to } = newMove();
  fs.mkdirSync(join(from, "state-1"));
  fs.writeFileSync(join(from, "state-1/state.db"), "");
  lockDirectory(from).release();
  const identity = identityOf(from);
  for (const move of [
    { from, to },
    { from: to, to: `${to}-2` },
  ]) {
    await moveDirectory(move, (source, target) => {
      if (source === move.from && target === move.to) throw Object.assign(new Error(), { code: "EXDEV" });
      fs.renameSync(source, target);
    });
    expect(identityOf(move.to)).toBe(identity);
  }
  fs.cpSync(`${to}-2`, `${to}-3`, { recursive: true });
  expect(identityOf(`${to}-3`)).not.toBe(identity);
});

test("the original is not deleted because other data has appeared at the destination", async () => {
  const move = newMove();
  fs.mkdirSync(join(move.to, "other"), { recursive: true });
  await expect(moveDirectory(move)).rejects.toThrow("contain files");
  fs.cpSync(move.from, `${move.to}.copy`, { recursive: true });
  fs.renameSync(move.from, `${move.from}.copied`);
  await expect(moveDirectory(move)).rejects.toThrow("ENOTEMPTY");
  expect(fs.existsSync(`${move.from}.copied/log/1`)).toBe(true);
});
