/**
 * `npm run test:newest-bun`: runs the unit tests and the protocol and limit tests on the newest published Bun. It is
 * installed into a temporary folder, so the pinned version stays as it is. Arguments select other files instead.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryDir, runToEnd } from "../tools/install";
import { scratchDir } from "../tools/server";
import { runtimePaths } from "../tools/suites";

const folder = scratchDir("bun");
const manifest = { dependencies: { bun: "latest" }, allowScripts: { bun: true } };
writeFileSync(join(folder, "package.json"), JSON.stringify(manifest));
runToEnd(["npm", "install", "--no-audit", "--no-fund"], { cwd: folder });
const bun = join(folder, "node_modules/.bin/bun");
const version = runToEnd([bun, "--version"]).trim();
console.log(`Testing on Bun ${version}; ${Bun.version} is pinned.`);

const executable = join(folder, "keelson");
console.log(runToEnd([bun, "src/build.ts", "--outfile", executable]));

const filters = process.argv.length > 2 ? process.argv.slice(2) : ["unit", ...runtimePaths];
const { success: hasPassed } = Bun.spawnSync([bun, "test/run.ts", "--full", ...filters], {
  cwd: repositoryDir,
  env: { ...process.env, KEELSON_BINARY: executable },
  stdio: ["ignore", "inherit", "inherit"],
});
console.log(`Bun ${version}: ${hasPassed ? "passed" : "FAILED"}`);
process.exit(hasPassed ? 0 : 1);
