/** Runs the real `helm` on the chart. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseAllDocuments } from "yaml";
import { repositoryDir } from "../../tools/install";
import { helmTool } from "../../tools/kubernetes";
import { scratchDir } from "../../tools/server";
import type { KubeObject } from "../kubernetes/objects";

export const chartDir = join(repositoryDir, "src/deploy/helm");

/** Resolves to the output, and rejects with it. Without `kubeconfig`, Helm knows no cluster. */
export function helm(args: readonly string[], values?: object, kubeconfig?: string): Promise<string> {
  const home = scratchDir("helm");
  const valuesFile = join(home, "values.json");
  if (values !== undefined) writeFileSync(valuesFile, JSON.stringify(values));
  const env = { HOME: home, KUBECONFIG: kubeconfig ?? join(home, "none"), GOGC: "400" };
  return new Promise((resolve, reject) => {
    execFile(
      helmTool.ensure(),
      [...args, ...(values ? ["-f", valuesFile] : [])],
      { env },
      (error, stdout, stderr) => {
        if (error === null) resolve(stdout);
        else reject(new Error(`helm ${args.join(" ")}: ${stderr}${stdout}`));
      },
    );
  });
}

/** Without a cluster, the chart renders only if it has no secret to generate. */
export const withoutSecrets = { createSecrets: false };

export function objectsIn(text: string): KubeObject[] {
  return parseAllDocuments(text).flatMap((document) => {
    if (document.errors.length > 0) throw document.errors[0];
    return (document.toJS() as KubeObject | null) ?? [];
  });
}

/** The objects of the release "db" in the namespace "apps". It has no Secrets, unless `values` ask for them. */
export async function render(values: object): Promise<KubeObject[]> {
  const args = ["template", "db", chartDir, "--namespace=apps"];
  return objectsIn(await helm(args, { ...withoutSecrets, ...values }));
}

/** The warnings in the notes that an installation prints. */
export async function warningsOf(values: object): Promise<string[]> {
  const notes = await helm(["install", "db", chartDir, "--dry-run=client"], { ...withoutSecrets, ...values });
  return notes.match(/^WARNING: .*/gm) ?? [];
}
