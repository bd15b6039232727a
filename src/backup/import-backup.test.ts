import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { throwawayKeys } from "../base/crypto/data-keys";
import { withIdentities } from "./encryption";
import { importBackup } from "./import-backup";
import { TestCluster } from "./test-support";

test("an import never stores the data twice, nor in plain text if it has a key", async () => {
  const cluster = new TestCluster();
  const runner = cluster.elect();
  const values = Array.from({ length: 200 }, () => randomBytes(100_000));
  for (const value of values)
    cluster.apply({ operation: { case: "put", value: { key: Buffer.from("a"), value } } });
  const backup = await runner.backUp();
  const folder = scratchDir("import-backup");
  const inspect = (): void => {
    // Closing the database would copy a WAL, at a moment when nothing checks the free space.
    expect(readdirSync(folder)).not.toContain("state-wal");
    const files = readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => readFileSync(join(parentPath, name)));
    expect(files.reduce((sum, { length }) => sum + length, 0)).toBeLessThan(1.25 * backup.bytes);
    expect(files.some((file) => file.includes(values[100]!.subarray(0, 16)))).toBe(false);
  };
  await importBackup(
    withIdentities(cluster.store, [], throwawayKeys()),
    backup,
    join(folder, "state"),
    inspect,
    false,
  );
  inspect();
  expect(readdirSync(folder)).toEqual(["state"]);
});
