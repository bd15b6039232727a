/**
 * Runs the README's commands exactly as written, in a fresh clone, and those of the quick start with an installed
 * `keelson`. A network namespace provides the default ports.
 */
import { expect, test } from "bun:test";
import { cpSync, existsSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { scripts } from "../../package.json";
import { asRoot, ensureDebianProgram, repositoryDir, runToEnd, which } from "../tools/install";
import { manualBlock, manualPath, markedBlocks, pageText } from "../tools/manual";
import { scratchDir } from "../tools/server";
import { programFolder, shell } from "./programs";

/** `serve` runs a block as if in a first terminal, and `interrupt` presses Ctrl+C there. */
const terminals = `
set -em
trap 'cat serving.log; kill -KILL -- -$serving' ERR
serve() {
  bash -c "$1" </dev/null >serving.log 2>&1 & serving=$!
  until grep -q "$2" serving.log; do kill -0 $serving; sleep 0.1; done
}
interrupt() {
  kill -INT -- -$serving
  wait $serving || true
  while curl -s http://127.0.0.1:2379/livez >/dev/null; do sleep 0.1; done
}
# On a busy machine, the status may be "Slow", which has its own exit code.
succeeds() { output=$(bash -c "$1" 2>&1) || [[ $1 == "keelson status"* && $output == Slow:* ]]; }
answers() { succeeds "$1" && [[ $output == *"$2"* ]] || { echo "$1: $output"; false; } }`;

const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;

/** Checks that each line of a block prints the text in its comment. */
function checksOf(block: string): string[] {
  return block
    .trim()
    .split("\n")
    .map((line) => `answers ${quoted(line)} ${quoted(/# → (.*)/.exec(line)![1]!)}`);
}

async function runIsolated(folder: string, path: string, lines: readonly string[]): Promise<void> {
  const home = scratchDir("home");
  const setup = [
    `${ensureDebianProgram("ip")} link set lo up`,
    `export PATH=${path} HOME=${home} TMPDIR=${home}`,
  ];
  writeFileSync(join(folder, ".script"), [...setup, terminals, ...lines].join("\n"));
  const sudo = asRoot().join(" ");
  // With its own PID namespace, no process outlives the script.
  const isolated = `${sudo} timeout -s KILL 150 unshare --net --pid --mount-proc --kill-child env -i ${which("bash")} .script`;
  const { out, code } = await shell(
    `${isolated} 2>&1; code=$?; ${sudo} chown -hR $UID . ${home}; exit $code`,
    {},
    folder,
  );
  expect(code, out).toBe(0);
}

test("the README's commands work in a fresh clone", async () => {
  const clone = scratchDir("clone");
  const files = runToEnd(["git", "ls-files", "-z"], { cwd: repositoryDir }).split("\0");
  for (const file of files.filter((one) => one !== "" && existsSync(join(repositoryDir, one))))
    cpSync(join(repositoryDir, file), join(clone, file));
  // The installation needs the registry, so it runs before the network is isolated.
  const [install, start] = manualBlock("readme: start").split("\n")[0]!.split(" && ");
  const [exportEndpoint, ...undo] = manualBlock("readme: undo").trim().split("\n");
  const quietly = ["npm_config_prefer_offline=true", "npm_config_audit=false"];
  runToEnd(["env", ...quietly, "sh", "-c", install!], { cwd: clone });
  ensureDebianProgram("curl");
  await runIsolated(clone, `${dirname(which("npm")!)}:/usr/bin:/bin`, [
    `serve ${quoted(start!)} "ready to serve client requests"`,
    `answers "curl -sL -H 'Accept: text/html' http://127.0.0.1:2379" Overview`,
    "interrupt",
    "test -d default.keelson",
    `serve ${quoted(manualBlock("readme: demo"))} KEELSON_ENDPOINTS`,
    exportEndpoint!,
    ...checksOf(undo.join("\n")),
    "interrupt",
  ]);
});

test("the README's other commands are the build and test scripts", () => {
  const lines = [...pageText("README.md").matchAll(/```sh\n([^`]*)```/g)].flatMap(([, block]) =>
    block!.trim().split("\n"),
  );
  const run = new Set(markedBlocks("README.md").flatMap(({ text }) => text.split("\n")));
  const others = lines
    .filter((line) => !run.has(line))
    .map((line) => /npm (?!ci)(?:run )?(\S+)/.exec(line)?.[1]);
  expect(manualBlock("readme: start")).toMatch(/^npm test /m);
  expect(others).toEqual(["build", "test:ci", "test:full", "conformance"]);
  expect(scripts).toContainKeys(["build", "test", "test:ci", "test:full", "conformance"]);
});

test("the quick start's commands work with the demo", async () => {
  const blocks = markedBlocks("web/docs/quick-start.md").filter(({ mark }) => mark === "tour");
  await runIsolated(scratchDir("quick-start"), manualPath([join(programFolder(), "keelson")]), [
    `serve ${quoted(manualBlock("quick start: demo"))} KEELSON_ENDPOINTS`,
    ...blocks.flatMap(({ text }) => checksOf(text)),
    ...checksOf(manualBlock("quick start: explore")),
    ...checksOf(manualBlock("quick start: undelete")),
    "interrupt",
  ]);
});
