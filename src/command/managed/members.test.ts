/** `keelson managed remove` against a scripted endpoint. */
import { expect, test } from "bun:test";

const state = { clusterId: "c1", managed: true, stale: false, waiting: [], members: [], steps: [] };
const plan = {
  voters: 2,
  quorum: 2,
  down: [],
  warnings: ["Too few."],
  start: [],
  finish: [{ text: "Stop it." }],
};
const script = `const { managedCommand } = await import(${JSON.stringify(`${import.meta.dir}/managed.ts`)});
const { runProgram } = await import(${JSON.stringify(`${import.meta.dir}/../framework/program.ts`)});
process.exit(await runProgram("keelson managed", managedCommand, process.argv.slice(1), {}));`;

/** Runs on a terminal, unless `answer` is undefined. */
async function remove(flags: readonly string[], answer: string | undefined) {
  const seen = { removals: 0, shown: "" };
  using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch({ method, url }) {
      if (url.endsWith("dryRun=false")) seen.removals++;
      return Response.json(method === "GET" ? state : { ...plan, dryRun: url.endsWith("dryRun=true") });
    },
  });
  const words = ["remove", "db-2", "--endpoints", server.url.origin, ...flags];
  const data = (terminal: Bun.Terminal, bytes: Uint8Array) => {
    seen.shown += Buffer.from(bytes).toString();
    if (seen.shown.endsWith("[y/N] ")) terminal.write(`${answer}\n`);
  };
  const child = Bun.spawn(
    [process.execPath, "-e", script, ...words],
    answer === undefined ? { stderr: "ignore" } : { terminal: { data } },
  );
  const code = await child.exited;
  child.terminal?.close();
  return { code, ...seen };
}

test("on a terminal, a removal shows its plan and warnings, and needs a confirmation", async () => {
  const shown = expect.stringMatching(/warning: Too few\.\s+Would remove db-2\..* Continue\?/);
  expect(await remove([], "n")).toEqual({ code: 1, removals: 0, shown });
  const confirmed = await remove([], "y");
  expect(confirmed).toEqual({ code: 0, removals: 1, shown });
  expect(confirmed.shown.match(/Too few/g)).toHaveLength(1);
});

test("--yes, --dry-run and scripts are not asked", async () => {
  expect(await remove(["--yes"], "n")).toMatchObject({ code: 0, removals: 1 });
  expect(await remove(["--dry-run"], "n")).toMatchObject({ code: 0, removals: 0 });
  expect(await remove([], undefined)).toMatchObject({ code: 0, removals: 1 });
});
