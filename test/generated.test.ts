/** The files that `npm run generate` writes are current in the repository. */
import { expect, test } from "bun:test";
import { cpSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import { topicGroups } from "../src/console/manual";
import { repositoryDir, runToEnd } from "./tools/install";
import { scratchDir } from "./tools/server";

const writtenByHand = new Set(["special-cases", "changelog"]);

test("the generated code and manual pages are current; otherwise run npm run generate", async () => {
  const copy = scratchDir("generate");
  for (const path of ["CHANGELOG.md", "package.json", "bunfig.toml", "tsconfig.json", "src", "web"])
    cpSync(join(repositoryDir, path), join(copy, path), { recursive: true });
  symlinkSync(join(repositoryDir, "node_modules"), join(copy, "node_modules"));
  const generated = [...new Glob("src/proto/gen/**/*.ts").scanSync(repositoryDir)];
  expect(generated.length).toBeGreaterThan(5);
  const reference = topicGroups["Reference"]!.map(({ name }) => name).filter(
    (name) => !writtenByHand.has(name),
  );
  generated.push(...["README", ...reference].map((name) => `web/docs/${name}.md`));
  for (const path of generated) await Bun.write(join(copy, path), "");
  runToEnd(["npm", "run", "generate"], { cwd: copy });
  generated.push("src/deploy/monitoring/alerts.yaml");
  for (const path of generated) {
    // The first line of the code names the generator's version.
    const [made, kept] = await Promise.all(
      [copy, repositoryDir].map(async (folder) =>
        (await Bun.file(join(folder, path)).text()).replace(/^\/\/.*\n/, ""),
      ),
    );
    expect([path, made === kept]).toEqual([path, true]);
  }
});
