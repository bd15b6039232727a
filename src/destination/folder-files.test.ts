import { afterAll, expect, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FolderFiles } from "./folder-files";

const folder = mkdtempSync(join(tmpdir(), "keelson-folder-files-"));
afterAll(() => rmSync(folder, { recursive: true }));

test.each(["file", "file/below"])(
  "every operation on the destination %s names the cause and the fix",
  async (name) => {
    writeFileSync(join(folder, "file"), "");
    const root = join(folder, name);
    const files = new FolderFiles(root);
    const operations = [
      () => files.locate(false),
      () => files.locate(true),
      () => files.list(""),
      () => files.open("a"),
      () => files.create("a"),
      () => files.create("log/a"),
      () => files.remove("a"),
    ];
    for (const operation of operations) {
      expect(await operation().catch((error: unknown) => files.explain(error).message)).toStartWith(
        `${root}: not a directory; specify a directory`,
      );
    }
  },
);

test("a missing destination is not listed as an empty one", async () => {
  for (const name of ["", "log"])
    await expect(new FolderFiles(join(folder, "missing")).list(name)).rejects.toThrow("does not exist");
  expect(await new FolderFiles(folder).list("log")).toEqual([]);
});

test.each([
  [
    "fstab",
    (path: string) => `# x /none\n/dev/sda1 / ext4\nnas:/b ${path.replace(" ", "\\040")}/ nfs ro 0 0\n`,
  ],
  ["systemd/system/share.mount", (path: string) => `[Mount]\nWhat=nas:/b\nWhere=${path}\n`],
])("an unmounted mount point in %s is not used unless it contains backups", async (file, textOf) => {
  const etc = mkdtempSync(join(folder, "etc"));
  const share = join(etc, "the share");
  for (const path of [join(etc, "systemd/system"), share, `${share} 2`]) mkdirSync(path, { recursive: true });
  writeFileSync(join(etc, file), textOf(share));
  const problem = `${share} is not mounted; mount it, or remove it from ${join(etc, file)}`;
  for (const root of [share, join(share, "below")]) {
    await expect(new FolderFiles(root, etc).locate(true)).rejects.toThrow(problem);
    await expect(new FolderFiles(root, etc).list("")).rejects.toThrow(problem);
  }
  expect(existsSync(join(share, "below"))).toBe(false);
  expect(await new FolderFiles(`${share} 2`, etc).list("")).toEqual([]);
  writeFileSync(join(share, "20300102T030405Z-1a2b3c4d-5e6f70.db"), "");
  expect(await new FolderFiles(share, etc).list("")).toHaveLength(1);
});
