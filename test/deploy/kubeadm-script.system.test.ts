/** What can be checked of `migrate.sh` without a node. `test/kubeadm` runs its steps. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { deploymentFiles } from "../../src/deploy/files";
import { manualBlock } from "../tools/manual";
import { shellcheckTool } from "../tools/requirements";
import { scratchDir } from "../tools/server";

const script = join(scratchDir("kubeadm"), "migrate.sh");
writeFileSync(script, deploymentFiles("kubeadm").get("migrate.sh")!, { mode: 0o755 });

function run(...command: string[]): { code: number | null; output: string } {
  const { exitCode, stdout, stderr } = Bun.spawnSync(command);
  return { code: exitCode, output: stdout.toString() + stderr.toString() };
}

test("ShellCheck accepts the script", () => {
  expect(run(shellcheckTool.ensure(), "--norc", script)).toEqual({ code: 0, output: "" });
});

test("Ctrl-C ends the script, even if the program that it interrupts exits normally", () => {
  // The script prints its help with cat. This fake cat exits normally despite SIGINT, which makes bash without a trap continue.
  const programs = scratchDir("programs");
  writeFileSync(join(programs, "cat"), "#!/bin/sh\nsleep 0.2\nkill -s INT $PPID\nsleep 0.2\n", {
    mode: 0o755,
  });
  const env = { PATH: `${programs}:${process.env["PATH"]}` };
  expect(Bun.spawnSync([script, "--help"], { env }).signalCode).toBe("SIGINT");
});

test("the manual has the same steps as the script's help, in the same order", () => {
  const manual = ["kubeadm: migrate", "kubeadm: cancel", "kubeadm: roll back"].map(manualBlock).join("");
  const inManual = manual.match(/(?<=migrate\.sh )(?:roll-back )?[a-z-]+/g);
  expect(inManual).toContain("cut-over");
  expect(run(script, "--help").output.match(/(?<=^ {2})(?:roll-back )?[a-z-]+/gm)).toEqual(inManual);
});

test.each([
  [["cutover"], 'unknown step "cutover"'],
  [["start", "now"], 'unknown step "start now"'],
  [["roll-back"], 'start with "roll-back stop"'],
  [["prepare"], "prepare REPOSITORY/etcd:TAG"],
  [["prepare", "registry.example.com/keelson:1"], "prepare REPOSITORY/etcd:TAG"],
  [["prepare", "a|b/etcd:1"], "prepare REPOSITORY/etcd:TAG"],
])("the arguments %j are a usage error", (words, message) => {
  expect(run(script, ...words)).toEqual({ code: 2, output: expect.stringContaining(message) });
});
