/** An upgrade replaces the unit of an earlier release only if the installer knows that it is unedited. */
import { expect, test } from "bun:test";
import { isReleasedUnit } from "../../../src/command/init/service/unit-files";
import { repositoryDir } from "../../tools/install";
import { releases } from "../../tools/released";

const withUnit = Object.entries(releases).filter(([release]) => Bun.semver.satisfies(release, ">=0.3.0"));

test.each(withUnit)("the installer recognizes the unit of %s", async (_release, { commit }) => {
  const unit = await Bun.$`git -C ${repositoryDir} show ${commit}:src/deploy/systemd/keelson.service`.text();
  expect(isReleasedUnit(unit)).toBe(true);
  expect(isReleasedUnit(`${unit}Nice=5\n`)).toBe(false);
});
