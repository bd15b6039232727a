/** An upgrade replaces the unit of the previous release only if the installer knows that it is unedited. */
import { expect, test } from "bun:test";
import { isReleasedUnit } from "../../../src/command/init/service/unit-files";
import { repositoryDir } from "../../tools/install";
import { lastRelease, releasedCommit } from "../../tools/released";

test(`the installer recognizes the unit of ${lastRelease}`, async () => {
  const unit =
    await Bun.$`git -C ${repositoryDir} show ${releasedCommit}:src/deploy/systemd/keelson.service`.text();
  expect(isReleasedUnit(unit)).toBe(true);
  expect(isReleasedUnit(`${unit}Nice=5\n`)).toBe(false);
});
