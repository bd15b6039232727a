/**
 * `bun test/release/run.ts EXECUTABLE` runs the quick start's first steps with a release's executable, and then the
 * commands that depend most on the platform's SQLite and C library. It needs bash, curl and the default ports.
 */
import { readFileSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { keelsonVersion } from "../../src/base/version";
import { scriptOf, stepsOf, undocumentedOutputs } from "../tools/documented-output";
import { runToEnd } from "../tools/install";
import { markedBlocks } from "../tools/manual";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

const [executable] = process.argv.slice(2);
if (executable === undefined) throw new Error("usage: run.ts EXECUTABLE");
const cwd = scratchDir("first-steps");
symlinkSync(resolve(executable), join(cwd, "keelson"));
const env = { PATH: `${cwd}:${process.env["PATH"]}` };

/** Throws unless every command succeeds, and prints the text in its comment. */
function run(block: string): void {
  const steps = stepsOf(block);
  const problems = undocumentedOutputs(steps, runToEnd(["bash", "-ec", scriptOf(steps)], { cwd, env }));
  if (problems.length > 0) throw new Error(problems.join("\n"));
  for (const { command } of steps) console.log(`ok: ${command.trim()}`);
}

/** Runs `block` beside a member, and then stops the member with `signal`. */
async function runWithMember(flags: string[], signal: "SIGINT" | "SIGKILL", block: string): Promise<void> {
  const logFile = join(scratchDir("log"), "member.log");
  const member = Bun.spawn(["./keelson", ...flags], {
    cwd,
    env,
    stdout: "ignore",
    stderr: Bun.file(logFile),
  });
  const log = () => readFileSync(logFile, "utf8");
  // A probe of the port could reach another server, so only the member's own log counts.
  const isReady = () => log().includes("ready to serve client requests");
  const hasExited = () => member.exitCode !== null || member.signalCode !== null;
  try {
    await until("the member is ready", () => isReady() || hasExited(), 300_000);
    if (hasExited()) throw new Error("the member did not start");
    run(block);
    member.kill(signal);
    await until("the member has stopped", hasExited, 60_000);
    if (signal === "SIGINT" && member.exitCode !== 0) throw new Error("the member did not stop cleanly");
  } catch (error) {
    console.error(log());
    throw error;
  } finally {
    member.kill("SIGKILL");
  }
}

const firstKey = markedBlocks("web/docs/quick-start.md").find(({ mark }) => mark === "tour")!.text;

run(`keelson --version  # → ${keelsonVersion}`);
await runWithMember(
  [],
  "SIGKILL",
  `${firstKey}
   curl -sL -H 'Accept: text/html' http://127.0.0.1:2379  # → Overview`,
);
await runWithMember(
  [],
  "SIGINT",
  `keelson ctl get greeting  # → hello
   curl -fsS http://127.0.0.1:2379/api/v1/kv/greeting  # → hello
   keelson snapshot save snapshot.db`,
);
run(
  `test -e default.keelson/state-1/state.db -a ! -e default.keelson/state-1/state.db-wal
   keelson sql default.keelson 'SELECT value FROM keys'  # → hello
   keelson snapshot restore snapshot.db --data-dir restored`,
);
await runWithMember(["--data-dir=restored"], "SIGINT", "keelson ctl get greeting  # → hello");
