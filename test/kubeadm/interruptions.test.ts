/** Kills `migrate.sh` in each step, after each change that it makes to a node, and runs the step again. */
import { expect } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isolatedTest } from "../deploy/containers/isolation";
import type { Command } from "./command";
import { editConfiguration, init } from "./kubeadm";
import { gateway, type Node } from "./node";
import { bootNodes, etcdFollowerOf, installTools, logStep, startThreeNodes, storesOf } from "./scene";
import {
  advisedSectionIn,
  commandOf,
  copySnapshot,
  emptyKeelsonData,
  installScript,
  nextStepsIn,
  refusalOf,
  runStep,
  signalStep,
  startStep,
  statusOf,
} from "./script";
import { Workload } from "./workload";

interface Interruptions {
  /** What the status may ask for after a kill, besides the same step. A kill before the first or after the last change that matters
   * leaves the node as the step found it, or as the step leaves it. */
  readonly orNext: readonly string[];
  readonly onStart?: (command: Command) => Promise<void>;
  readonly afterKill?: () => Promise<void>;
}

const killer = readFileSync(join(import.meta.dir, "kill-after-change.sh"), "utf8");

async function killAndRepeatOn(node: Node, step: string, options: Interruptions): Promise<void> {
  node.write("/opt/kill-after-change.sh", killer);
  const killedRun = `cd; BASH_ENV=/opt/kill-after-change.sh ${commandOf(step)}; echo "exit code $?"`;
  for (let kills = 0; ; kills++) {
    const command = node.start(killedRun);
    await options.onStart?.(command);
    const output = await command.succeeds();
    if (!output.endsWith("exit code 137\n")) {
      expect(output).toMatch(/^OK: [^]*^exit code 0$/m);
      expect(kills, step).toBeGreaterThan(0);
      logStep(`${step}, on ${node.name}: complete after ${kills} kills`);
      return;
    }
    const status = await statusOf(node);
    const advice = nextStepsIn(status).at(0) ?? "nothing";
    expect([step, ...options.orNext], `killed after ${node.read("/run/last-change")}${status}`).toContain(
      advice,
    );
    await options.afterKill?.();
  }
}

async function killAndRepeat(step: string, nodes: readonly Node[], options: Interruptions): Promise<void> {
  await Promise.all(nodes.map((node) => killAndRepeatOn(node, step, options)));
}

/** Keelson cannot become ready on one node alone. The step must say why, and exclude other steps until Ctrl-C. */
async function startOnOneNodeOnly(node: Node): Promise<void> {
  const start = startStep("start", node);
  await start.prints("Waiting for Keelson to be ready");
  expect(await statusOf(node)).toContain('Step "start" is running on this node');
  expect(await node.start(`cd && ${commandOf("cancel")}`).fails()).toContain('step "start" is still running');
  await start.prints("Still waiting for Keelson to be ready, after 6");
  await signalStep("start", node, "SIGINT");
  expect(await start.fails()).toContain("Run this step on all nodes.");
}

/** Both steps are first killed while they wait. */
async function copyAndCutOver(nodes: readonly Node[]): Promise<void> {
  const follower = await etcdFollowerOf(nodes);
  for (const [step, wait] of [
    ["copy", "press Enter"],
    ["cut-over", "Waiting for the cut-over"],
  ] as const) {
    const command = startStep(step, follower);
    await command.prints(wait);
    await signalStep(step, follower, "SIGKILL");
    await command.fails();
    expect(nextStepsIn(await statusOf(follower))).toEqual(["copy", "cut-over"]);
  }
  const waits = nodes.map(() => Promise.withResolvers<void>());
  const cutOvers = nodes.map((node, at) =>
    killAndRepeatOn(node, "cut-over", {
      orNext: ["move-ports"],
      onStart: (command) => command.prints("Waiting for the cut-over").then(waits[at]!.resolve),
    }),
  );
  let hasPressedEnter = false;
  const copy = killAndRepeatOn(follower, "copy", {
    orNext: ["cut-over", "move-ports"],
    async onStart(command) {
      if (hasPressedEnter) return;
      await Promise.all([command.prints("press Enter"), ...waits.map(({ promise }) => promise)]);
      hasPressedEnter = true;
      await command.pressEnter();
    },
  });
  await Promise.all([copy, ...cutOvers]);
}

async function finish(node: Node): Promise<void> {
  await editConfiguration(node, advisedSectionIn(await refusalOf("finish", node)));
  // Until all kubelets have published their pods, the status cannot know that all nodes have moved their ports.
  await killAndRepeatOn(node, "finish", { orNext: ["move-ports", "nothing"] });
}

isolatedTest(
  import.meta.path,
  "on three nodes, each step can be killed after each of its changes, and repeated",
  async () => {
    await using stack = new AsyncDisposableStack();
    const nodes = await startThreeNodes(stack);
    const [first, second, third] = nodes;
    const workload = stack.use(new Workload(nodes));
    await installScript(...nodes);

    await killAndRepeat("prepare", nodes, { orNext: ["start"] });
    await startOnOneNodeOnly(first);
    await killAndRepeat("cancel", [first], { orNext: ["prepare"] });
    await emptyKeelsonData(first);
    await runStep("prepare", first);
    await killAndRepeat("start", nodes, { orNext: ["copy"] });
    await workload.verify();
    await copyAndCutOver(nodes);
    await workload.verify();

    await killAndRepeat("move-ports", [first], { orNext: ["finish"] });
    await runStep("move-ports", second);
    await runStep("move-ports", third);
    await finish(first);
    await killAndRepeat("undo-move-ports", [third], {
      orNext: ["nothing", "finish", "move-ports", "cut-over"],
    });
    await workload.verify();

    await killAndRepeat("roll-back stop", nodes, { orNext: ["roll-back save"] });
    await killAndRepeat("roll-back save", [first], { orNext: ["roll-back restore"] });
    await killAndRepeat("roll-back abandon", [first], {
      orNext: ["roll-back restore", "roll-back stop", "move-ports", "nothing"],
    });
    await runStep("roll-back stop", first);
    await runStep("roll-back save", first);
    copySnapshot(first, second, third);
    await killAndRepeat("roll-back restore", nodes, { orNext: ["nothing"] });
    await workload.verify();
    expect(await storesOf(...nodes)).toEqual(["etcd", "etcd", "etcd"]);
  },
  installTools,
);

isolatedTest(
  import.meta.path,
  "on a single node, too, and its firewall rule rejects only its own API server",
  async () => {
    await using stack = new AsyncDisposableStack();
    const [node] = (await bootNodes(stack, 1)) as [Node];
    await init(node);
    const workload = stack.use(new Workload([node]));
    const otherHost = Bun.serve({ hostname: gateway, port: 6443, fetch: () => new Response("reached") });
    stack.defer(() => otherHost.stop(true));
    await installScript(node);
    await runStep("prepare", node);

    let wasRejected = false;
    await killAndRepeat("cut-over", [node], {
      orNext: ["finish"],
      async afterKill() {
        expect(await node.run(`curl --silent ${gateway}:6443`)).toBe("reached");
        const own = await node.run(`curl --silent --output /dev/null ${node.address}:6443; echo $?`);
        wasRejected ||= own === "7\n";
      },
    });
    expect(wasRejected).toBe(true);
    expect(await node.run("iptables-save")).not.toMatch(/KEELSON|6443/);
    await workload.verify();
    expect(await storesOf(node)).toEqual(["Keelson"]);

    await runStep("roll-back stop", node);
    await killAndRepeat("roll-back restore", [node], { orNext: ["prepare"] });
    await workload.verify();
    expect(await storesOf(node)).toEqual(["etcd"]);
  },
  installTools,
);
