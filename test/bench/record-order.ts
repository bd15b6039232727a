/** Records which functions `ctl get` and a member of a control plane run, and rewrites the compiler's order files. */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { compile, orderFiles } from "../../src/release/compile";
import { runtimeSettings } from "../../src/server/process/runtime-settings";
import { progress, repositoryDir, runToEnd } from "../tools/install";
import { scratchDir, type Server } from "../tools/server";
import { ControlPlaneLoad } from "./control-plane/load";
import { startMembers } from "./control-plane/members";
import { sample } from "./sample";
import { type Bench, type Outcome, outcomeOf } from "./scenario";

/** Three such turns include compactions and the expiry of leases. */
const leadershipMs = 15_000;
const folder = scratchDir("order");
const executable = join(folder, "keelson");

async function memberId({ url }: Server): Promise<string> {
  const answer = await fetch(`${url}/v3/maintenance/status`, { method: "POST", body: "{}" });
  const { header } = (await answer.json()) as { header: { member_id: string } };
  return BigInt(header.member_id).toString(16);
}

async function record(bench: Bench): Promise<Outcome> {
  // A member that had to restart itself to apply the settings would stop recording.
  const env = { ...runtimeSettings, BUN_AOT_ORDER_OUT: join(folder, "%p") };
  const members = await startMembers(bench, { env });
  const { servers } = members;
  const ctl = [executable, "ctl", `--endpoints=${servers.map(({ url }) => url).join()}`];
  for (const server of servers) {
    progress(`recording with ${server.url} as the leader`);
    runToEnd([...ctl, "move-leader", await memberId(server)]);
    runToEnd([...ctl, "del", "--prefix", "/registry/"]);
    using load = await ControlPlaneLoad.start(members, { pods: 300, perSecond: 100, compactionMs: 5_000 });
    await load.run(leadershipMs);
    await load.finish();
    for (const path of ["/metrics", "/livez", "/readyz"]) await (await fetch(server.url + path)).text();
  }
  runToEnd(["env", `BUN_AOT_ORDER_OUT=${orderFiles.command}`, ...ctl, "get", "--prefix", "/", "--limit=1"]);
  const recorded = servers.at(-1)!;
  await recorded.stop();
  copyFileSync(join(folder, String(recorded.pid)), orderFiles.member);
  return outcomeOf({});
}

// The order files name modules by their paths relative to the working directory.
process.chdir(repositoryDir);
progress("compiling an executable that records");
await compile({
  entry: join(repositoryDir, "src/main.ts"),
  outfile: executable,
  compiler: "aot",
  order: "record",
});
await sample(
  { name: "order", rows: [], run: record },
  { name: "keelson", kind: "keelson", executable },
  { quick: false, objects: undefined, runs: () => true },
);
process.exit(0);
