/** Runs `migrate.sh` on nodes, by the command lines in the manual. */
import { expect } from "bun:test";
import { copyFileSync } from "node:fs";
import { manualBlock } from "../tools/manual";
import type { Command } from "./command";
import type { EtcdSection } from "./kubeadm";
import type { Node } from "./node";
import { logStep } from "./scene";

const manualLines = ["kubeadm: migrate", "kubeadm: cancel", "kubeadm: roll back"]
  .flatMap((mark) => manualBlock(mark).trimEnd().split("\n"))
  .map((line) => line.replace(/ +#.*/, ""));

function manualLine(pattern: RegExp): string {
  const line = manualLines.find((line) => pattern.test(line));
  if (line === undefined) throw new Error(`the manual has no command that matches ${pattern}`);
  return line;
}

/** The manual's command for a step, with its arguments. It runs in root's home directory. */
export const commandOf = (step: string): string => manualLine(new RegExp(`/migrate\\.sh ${step}(?: |$)`));

export async function installScript(...nodes: readonly Node[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.run(`cd && ${manualLine(/^keelson init /)}`)));
}

export const statusOf = (node: Node): Promise<string> => node.run(`cd && ${manualLine(/\/migrate\.sh$/)}`);

/** The steps that a status, or the end of a step's output, tells the operator to run. */
export const nextStepsIn = (output: string): string[] =>
  Array.from(output.matchAll(/^Next, .*\/migrate\.sh (.*?)(?: IMAGE)?$/gm), ([, step]) => step!);

const processGroupFile = (step: string) => `'/run/${step}.pid'`;

/** Starts a step in a process group of its own, as an interactive shell does. */
export function startStep(step: string, node: Node): Command {
  return node.start(`cd && echo $$ > ${processGroupFile(step)} && exec setsid ${commandOf(step)}`);
}

/** Signals all processes of the step that was started last. SIGINT is Ctrl-C. */
export async function signalStep(step: string, node: Node, signal: "SIGINT" | "SIGKILL"): Promise<void> {
  await node.run(`kill -s ${signal} -- -$(cat ${processGroupFile(step)})`);
}

/** Runs a step on these nodes at the same time, and returns its output on the first. */
export async function runStep(step: string, ...nodes: readonly Node[]): Promise<string> {
  logStep(`${step}, on ${nodes.map(({ name }) => name).join(", ")}`);
  const outputs = await Promise.all(nodes.map((node) => startStep(step, node).succeeds()));
  for (const output of outputs) expect(output).toMatch(/^OK: /m);
  return outputs[0]!;
}

const manifestsOf = (node: Node) => node.run("tail -n +1 /etc/kubernetes/manifests/*");

/** Runs a step where it must not proceed, and returns its output. It must not have touched a manifest. */
export async function refusalOf(step: string, node: Node): Promise<string> {
  const before = await manifestsOf(node);
  const output = await startStep(step, node).fails();
  expect(output).toContain("ERROR: ");
  expect(output).not.toContain("OK");
  expect(await manifestsOf(node)).toBe(before);
  return output;
}

/** Each of these steps must be refused, and name the step that is due instead. */
export async function expectOutOfOrder(steps: readonly string[], node: Node, dueStep: string): Promise<void> {
  for (const step of steps) {
    const output = await refusalOf(step, node);
    expect(output).toContain(`step "${step}" cannot run now`);
    expect(nextStepsIn(output), step).toContain(dueStep);
  }
}

/** Repeats a step that is complete. It must neither install an older manifest nor restart a pod. */
export async function expectHarmlessRepetition(step: string, node: Node): Promise<void> {
  const containers = "crictl ps --quiet --name '^(etcd|kube-apiserver)$' | sort";
  const state = () => Promise.all([manifestsOf(node), node.run(containers)]);
  const before = await state();
  await runStep(step, node);
  expect(await state()).toEqual(before);
}

/** The fields of kubeadm's configuration that an output tells the operator to set. */
export function advisedSectionIn(output: string): EtcdSection {
  expect(output).toContain("kubectl -n kube-system edit configmap kubeadm-config");
  return Bun.YAML.parse(/^ {4}etcd:\n(?: {6}.*\n)+/m.exec(output)![0]) as EtcdSection;
}

/** What the manual asks for between "cancel" and another migration. */
export async function emptyKeelsonData(...nodes: readonly Node[]): Promise<void> {
  for (const node of nodes) await node.run("test -e /var/lib/keelson/log && rm -r /var/lib/keelson");
}

export const rollbackSnapshot = "/var/lib/keelson-rollback.db";

export function copySnapshot(from: Node, ...to: readonly Node[]): void {
  for (const node of to) copyFileSync(from.pathOf(rollbackSnapshot), node.pathOf(rollbackSnapshot));
}

/** Runs `work` while etcd's saved manifest has a quota that the data exceeds. */
export async function withTinyEtcdQuota(node: Node, work: () => Promise<string>): Promise<string> {
  const manifest = "/etc/kubernetes/keelson/etcd-original.yaml";
  await node.run(`sed -i '/- --data-dir=/{p;s/--.*/--quota-backend-bytes=4096/}' ${manifest}`);
  const output = await work();
  await node.run(`sed -i /--quota-backend-bytes=/d ${manifest}`);
  return output;
}
