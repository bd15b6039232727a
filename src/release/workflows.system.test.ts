import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { scripts } from "../../package.json";
import { repositoryDir } from "../../test/tools/install";
import { actionlintTool } from "../../test/tools/requirements";
import { releaseTargets } from "./plan";

const folder = join(repositoryDir, ".github/workflows");
const workflows = readdirSync(folder).map((name) => join(folder, name));

test("actionlint accepts the workflows", () => {
  const { exitCode, stdout } = Bun.spawnSync([actionlintTool.ensure(), ...workflows], { cwd: repositoryDir });
  expect({ exitCode, output: stdout.toString() }).toEqual({ exitCode: 0, output: "" });
});

test("the workflows call the checks, the test commands and the release scripts", () => {
  const text = workflows.map((path) => readFileSync(path, "utf8")).join("\n");
  const called = Array.from(
    text.matchAll(/\bnpm (?:run (?:--silent )?|(?=test))([\w:-]+)/g),
    ([, name]) => name!,
  );
  expect(called.toSorted()).toEqual([
    "build",
    "check",
    "release:files",
    "release:images",
    "test",
    "test:ci",
    "test:full",
    "test:newest-bun",
  ]);
  expect(Object.keys(scripts)).toEqual(expect.arrayContaining(called));
});

test("nothing is published before each executable has run on its own platform", () => {
  const { jobs } = parse(readFileSync(join(folder, "release.yml"), "utf8"));
  const targets = jobs.build.strategy.matrix.include.map(({ target }: { target: string }) => target);
  expect(targets).toEqual(releaseTargets);
  expect(JSON.stringify(jobs.build.steps)).toMatch(/npm run build -- --outfile .*test\/release\/run\.ts/);
  expect(jobs.files.needs).toBe("build");
  expect(jobs.publish.needs).toContain("files");
  expect(JSON.stringify(jobs.publish)).not.toContain("release:files");
});
