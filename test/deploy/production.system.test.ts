/** The blocks of "Production setup" that start no member. `compose/` and `systemd/` run the others. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promtoolTool } from "../tools/deploy-tools";
import { helmTool } from "../tools/kubernetes";
import { manualBlock, manualPath } from "../tools/manual";
import { scratchDir } from "../tools/server";
import { runShell } from "./manual-shell";
import { alertRules } from "./monitoring/monitoring-files";

test("the chart that keelson init writes renders with the manual's values", async () => {
  const cwd = scratchDir("production");
  writeFileSync(join(cwd, "values.yaml"), manualBlock("production values"));
  const helm = `helm() { HOME=$PWD KUBECONFIG=none ${helmTool.ensure()} template --set createSecrets=false "\${@:2}"; }`;
  const output = await runShell(`${helm}\n${manualBlock("production helm")}`, { cwd, path: manualPath() });
  for (const text of [
    "registry.example.com/keelson:",
    "s3://backups/keelson",
    "kind: ServiceMonitor",
    "keelson.json: ",
  ])
    expect(output).toContain(text);
  expect(output.match(/(?<=alert: )\w+/g)?.slice()).toEqual(alertRules.map(({ alert }) => alert));
});

test("Prometheus accepts the configuration and the rules", async () => {
  const script = `promtool() { ${promtoolTool.ensure()} "$@"; }\n${manualBlock("production monitoring")}`;
  const output = await runShell(script, { cwd: scratchDir("production"), path: manualPath() });
  expect(output).toContain(`SUCCESS: ${alertRules.length} rules found`);
});
