/** The steps of the chart's test, in a short and a full version. */
import { setTimeout as sleep } from "node:timers/promises";
import { version } from "../../../package.json";
import { apiServerTool, controllerManagerTool, helmTool } from "../../tools/kubernetes";
import { ensureDebianProgram } from "../../tools/install";
import { ensureReleased, lastRelease } from "../../tools/released";
import { minioTool } from "../../tools/s3";
import { scratchDir } from "../../tools/server";
import { keelsonImage } from "../containers/image";
import { type Kubernetes, startKubernetes } from "../kubernetes/kubelet";
import { runAccessChanges } from "./access-changes";
import { runWithClientCertificates, runWithExistingSecrets, runWithoutSecurity } from "./configurations";
import { releasedImageTag, runHeldUpgrade } from "./rollback";
import { nextImageTag, Scenario } from "./scenario";
import { runStandby } from "./standby";
import { validateVariants } from "./variants";

/** An isolated process cannot download anything. */
export function installTools(): void {
  for (const tool of [helmTool, apiServerTool, controllerManagerTool, minioTool]) tool.ensure();
  for (const program of ["curl", "openssl"] as const) ensureDebianProgram(program);
  ensureReleased();
}

interface Step {
  readonly name: string;
  /** May resolve to a remark. */
  run(): Promise<string | void>;
  readonly isFullOnly?: boolean;
}

function stepsOf(kubernetes: Kubernetes, scenario: Scenario): Step[] {
  const scale = (size: number, isFullOnly: boolean): Step => ({
    name: `scale to ${size}`,
    run: () => scenario.scale(size),
    isFullOnly,
  });
  return [
    { name: "validate the variants", run: () => validateVariants(kubernetes) },
    { name: "install", run: () => scenario.install().then(() => scenario.settle()) },
    { name: "kill all pods", run: () => scenario.killAllPods() },
    { name: "delete one volume", run: () => scenario.deleteOneVolume() },
    { name: "corrupt one database", run: () => scenario.corruptOneDatabase(), isFullOnly: true },
    ...[1, 3, 5, 3].map((size) => scale(size, true)),
    ...[1, 3].map((size) => scale(size, false)),
    { name: "scale to 1 and roll back", run: () => scenario.scaleAndRollBack(1), isFullOnly: true },
    { name: "fail to scale down while paused", run: () => scenario.failToScaleDown(), isFullOnly: true },
    { name: "roll to a new build", run: () => scenario.rollToNewBuild(), isFullOnly: true },
    {
      name: "delete all volumes and restore",
      run: async () =>
        `${await scenario.loseAllVolumesAndRestore()} writes after the last archived log were lost`,
    },
    {
      name: "check all writes",
      run: async () => {
        await scenario.finish();
        await scenario.release.helm(["uninstall", "db"]);
        return `${scenario.writer.acknowledged.length} acknowledged, ${scenario.writer.failedCount} failed`;
      },
    },
    { name: `hold the feature level and roll back to ${lastRelease}`, run: () => runHeldUpgrade(kubernetes) },
    { name: "enable authentication, remove a user and roll back", run: () => runAccessChanges(kubernetes) },
    { name: "without TLS and authentication", run: () => runWithoutSecurity(kubernetes), isFullOnly: true },
    { name: "with existing Secrets", run: () => runWithExistingSecrets(kubernetes), isFullOnly: true },
    { name: "with client certificates", run: () => runWithClientCertificates(kubernetes), isFullOnly: true },
    { name: "as a standby", run: () => runStandby(kubernetes), isFullOnly: true },
  ];
}

/** Rejects when a member exits, unless it was killed or its pod ends. Kubernetes would hide that by restarting it. */
async function firstCrash({ kubelet }: Kubernetes): Promise<never> {
  for (;;) {
    for (const { pod, exitCodes } of kubelet.runners.values()) {
      const hasCrashed = exitCodes.some(
        (code, at) => code !== 137 && (code !== 0 || at < exitCodes.length - 1),
      );
      if (hasCrashed && pod.spec.restartPolicy === "Always")
        throw new Error(`${pod.metadata.namespace}/${pod.metadata.name} exited with ${exitCodes.join(", ")}`);
    }
    await sleep(200, undefined, { ref: false });
  }
}

export interface StepOptions {
  readonly isFull: boolean;
  /** The executable of the rolling upgrade. Default: the same as before. */
  readonly nextBinary?: string | undefined;
  /** Selects steps by name. */
  readonly only?: RegExp | undefined;
}

/** Must be called in an isolated process. Prints a line for each step. */
export async function runSteps({ isFull, nextBinary, only }: StepOptions): Promise<void> {
  const image = keelsonImage();
  const kubernetes = await startKubernetes(scratchDir("kubernetes"), {
    [`keelson:${version}`]: image,
    [`keelson:${nextImageTag}`]: nextBinary === undefined ? image : keelsonImage(nextBinary),
    [`keelson:${releasedImageTag}`]: keelsonImage(ensureReleased()),
  });
  const scenario = new Scenario(kubernetes);
  const failure = Promise.race([kubernetes.failure, firstCrash(kubernetes)]);
  try {
    for (const { name, run, isFullOnly } of stepsOf(kubernetes, scenario)) {
      if ((isFullOnly && !isFull) || only?.test(name) === false) continue;
      const startMs = performance.now();
      const remark = await Promise.race([run(), failure]).catch((error: unknown) => {
        console.log(`FAILED ${name}; the logs are in ${kubernetes.directory}`);
        throw scenario.release.explain(error);
      });
      const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
      console.log(`ok ${seconds.padStart(4)} s  ${name}${remark ? `: ${remark}` : ""}`);
    }
  } finally {
    await kubernetes.stop();
  }
}
