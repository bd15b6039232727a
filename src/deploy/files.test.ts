import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonVersion } from "../base/version";
import { deploymentFiles, deploymentKinds } from "./files";

test("keelson init writes every file in this folder, except its source and README", () => {
  const present = [...new Bun.Glob("**").scanSync({ cwd: import.meta.dir, dot: true, followSymlinks: true })];
  const written = new Set(
    deploymentKinds.flatMap((kind) => Array.from(deploymentFiles(kind).keys(), (path) => `${kind}/${path}`)),
  );
  expect(present).toContain("helm/templates/statefulset.yaml");
  const forgotten = present.filter((path) => !written.has(path));
  expect(forgotten.sort()).toEqual(["README.md", "files.test.ts", "files.ts", "tls-lines.ts"]);
});

test("the chart and Compose get the alert rules and the dashboard", () => {
  for (const name of ["alerts.yaml", "dashboard.json"]) {
    const text = readFileSync(join(import.meta.dir, "monitoring", name), "utf8");
    expect(deploymentFiles("helm").get(`files/${name}`)).toBe(text);
    expect(deploymentFiles("compose").get(`monitoring/${name}`)).toBe(text);
  }
});

test("Compose runs the image of this release", () => {
  expect(deploymentFiles("compose").get("compose.yaml")).toContain(`:-keelson:${keelsonVersion}}`);
});
