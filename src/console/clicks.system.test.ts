import { expect, test } from "bun:test";
import { Clicks } from "./clicks";

function run(clicks: Clicks) {
  const { stdout, exitCode } = Bun.spawnSync(["bash", "-c", clicks.script()]);
  return [stdout.toString(), exitCode];
}

test("names cannot escape their comment, and the script stops at a step without a command", () => {
  const clicks = new Clicks();
  clicks.add({ atMs: 0, text: "key a\necho injected", command: "echo one" });
  expect(run(clicks)).toEqual(["one\n", 0]);
  clicks.add({ atMs: 0, text: "large", command: `echo ${"x".repeat(200_000)}` });
  clicks.add({ atMs: 0, text: "last", command: "echo two" });
  expect(run(clicks)).toEqual(["one\n", 1]);
});

test("a script whose first steps were discarded runs no steps", () => {
  const clicks = new Clicks();
  for (let step = 0; step < 501; step++) clicks.add({ atMs: 0, text: "", command: "echo" });
  expect(run(clicks)).toEqual(["", 1]);
});
