import { expect, test } from "bun:test";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../../test/tools/server";
import { systemClock } from "../../base/system";
import { emptyStartCheck } from "./empty-start";

const s3 = { endpoint: undefined, region: undefined, credentialsFile: undefined };
const root = scratchDir("empty-start");
const dataDirectory = join(root, "data");
for (const name of ["data", "empty", "used"]) mkdirSync(join(root, name));
writeFileSync(join(root, "used", "20300102T030405Z-1a2b3c4d-5e6f70.db"), "");

const obstacleAt = (name: string) =>
  emptyStartCheck(
    [join(root, name)],
    { preventEmptyStart: [join(root, name)], s3, dataDirectory },
    systemClock,
  )();

test("an empty cluster forms beside an empty backup directory, but not beside backups", async () => {
  expect(await obstacleAt("empty")).toBeUndefined();
  expect(await obstacleAt("used")).toMatchObject({
    cause: "has-backups",
    message: expect.stringContaining("contains backups, so an empty cluster is not created"),
  });
});

test("the member's own destination need not exist yet", async () => {
  const options = { preventEmptyStart: undefined, s3, dataDirectory };
  const obstacleBeside = (name: string) => emptyStartCheck([join(root, name)], options, systemClock)();
  expect(await obstacleBeside("missing/below")).toBeUndefined();
  expect(await obstacleBeside("used")).toMatchObject({ cause: "has-backups" });
});

test.each(["missing", "missing/below", "empty/below"])(
  "an empty cluster does not form while the backup directory is missing: %s",
  async (name) => {
    expect((await obstacleAt(name))?.message).toMatch(
      /does not exist.*mount its file system.*create the directory/,
    );
    expect(existsSync(join(root, name))).toBe(false);
  },
);
