import { expect, test } from "bun:test";
import { tmpdir } from "node:os";
import { TemporarySpoolFile } from "./spool-file";

test("records are read in order, also between appends", () => {
  using file = new TemporarySpoolFile(tmpdir(), 0);
  const next = () => Buffer.from(file.next() ?? "nothing").toString();
  for (const text of ["first", "second"]) file.append(Buffer.from(text));
  expect(next()).toBe("first");
  file.append(Buffer.from("third"));
  expect([next(), next(), next()]).toEqual(["second", "third", "nothing"]);
});

test("it leaves the disk space that the snapshot needs", () => {
  using file = new TemporarySpoolFile(tmpdir(), 2 ** 60);
  expect(() => file.append(Buffer.from("record"))).toThrow("of free space is required");
});
