/**
 * What the sampling of activity costs, from a profile of a member under load. The share is of the time that
 * the event loop runs code. That of the whole process is lower, because its other threads do no sampling.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { runBench } from "../bench/load";
import { scratchDir, startKeelson } from "../tools/server";

const goal = 0.02;
const saturating = "--clients 50 --in-flight 20 --key-space 10000 --no-probe";
const loads = [`put ${saturating}`, `range ${saturating}`, "put --clients 10 --rate 500 --no-probe"];
const sampling = /status\/activity\/|\/(?:trace|tracing|request-meter)\.ts$/;
/** What these call would run without them too. */
const passedOn = /src\/(?:metrics|member)\/|slow-calls/;

interface Profile {
  readonly nodes: readonly {
    readonly id: number;
    readonly children?: readonly number[];
    readonly callFrame: { readonly url: string; readonly functionName: string };
  }[];
  readonly samples: readonly number[];
}

function samplesIn({ nodes, samples }: Profile): { readonly all: number; readonly own: string[] } {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const owners = new Map<number, string | undefined>();
  const visit = (id: number, caller: string | undefined): void => {
    const {
      callFrame: { url, functionName },
      children = [],
    } = byId.get(id)!;
    if (functionName === "(idle)") return;
    const owner = sampling.test(url) ? functionName || url : passedOn.test(url) ? undefined : caller;
    owners.set(id, owner);
    for (const child of children) visit(child, owner);
  };
  visit(nodes[0]!.id, undefined);
  // What comes before the first sample of sampling is the member's start.
  const loaded = samples
    .slice(
      Math.max(
        0,
        samples.findIndex((id) => owners.get(id)),
      ),
    )
    .filter((id) => owners.has(id));
  return { all: loaded.length, own: loaded.flatMap((id) => owners.get(id) ?? []) };
}

/** Prints the share for each load; false when one is above the goal. */
export async function measureSampling(seconds: number): Promise<boolean> {
  let met = true;
  for (const load of loads) {
    const folder = scratchDir("profile");
    const server = await startKeelson({
      env: { BUN_OPTIONS: `--cpu-prof --cpu-prof-dir=${folder} --cpu-prof-name=member.cpuprofile` },
    });
    const { perSecond } = await runBench(server, `${load} --duration ${seconds}s`.split(" ")).finally(() =>
      server.stop(60_000),
    );
    const { all, own } = samplesIn(
      JSON.parse(readFileSync(join(folder, "member.cpuprofile"), "utf8")) as Profile,
    );
    const most = [...Map.groupBy(own, (name) => name)].sort((a, b) => b[1].length - a[1].length).slice(0, 6);
    console.log(
      `${load}: ${perSecond.toFixed(0)}/s, ${((100 * own.length) / all).toFixed(2)} % of ${all} samples (${most.map(([name, { length }]) => `${name} ${length}`).join(", ")})`,
    );
    met &&= own.length > 0 && own.length <= goal * all;
  }
  return met;
}
