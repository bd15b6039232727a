import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { Disk } from "../base/ports";
import { systemDisk } from "../storage/disk";
import { KeyRing } from "../storage/encryption/key-ring";
import { keyRingFileName } from "../storage/encryption/ring-file";
import { testMasterKey } from "../storage/encryption/test-support";
import { finishReplacement, moveDataAside } from "./previous-data";

const dataDirectory = mkdtempSync(join(tmpdir(), "keelson-previous-"));
afterAll(() => rmSync(dataDirectory, { recursive: true }));

test("data counts as moved aside only when its copy of the key ring is durable", async () => {
  const real = systemDisk();
  await (await KeyRing.open({ directory: dataDirectory, disk: real, masterKey: testMasterKey(1) })).begin(0);
  const steps: string[] = [];
  const overrides: Partial<Disk> = {
    open(path, mode) {
      const file = real.open(path, mode);
      const sync = file.sync.bind(file);
      return Object.assign(file, { sync: () => sync().then(() => void steps.push("file synced")) });
    },
    async syncDirectoryLater(directory) {
      await real.syncDirectoryLater(directory);
      steps.push(`${basename(directory)} synced`);
    },
    rename(from, to) {
      real.rename(from, to);
      steps.push(basename(to));
    },
  };
  const disk: Disk = Object.assign(systemDisk(), overrides);
  await moveDataAside({ dataDirectory }, disk);
  expect(steps).toEqual(["file synced", keyRingFileName, "previous.moving synced", "previous.moved"]);
  const ringOf = (folder: string) => readFileSync(join(folder, keyRingFileName), "utf8");
  expect(ringOf(finishReplacement({ dataDirectory }, disk))).toBe(ringOf(dataDirectory));
});
