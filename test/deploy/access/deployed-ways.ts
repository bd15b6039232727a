/** The ways in which Docker, Kubernetes or systemd starts the members. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { version } from "../../../package.json";
import { helmTool } from "../../tools/kubernetes";
import { manualBlock } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import { Project } from "../compose/project";
import { Docker } from "../containers/docker";
import { keelsonImage } from "../containers/image";
import { startNetwork } from "../containers/network";
import { startKubernetes } from "../kubernetes/kubelet";
import { runShell } from "../manual-shell";
import { startSite } from "../systemd/site";
import { asClone, commandsOf, type Installation, onlyFirstPeer, readmePeers, swap } from "./installation";

async function withDocker(path: string, commands: readonly string[]): Promise<Installation> {
  const cwd = asClone(scratchDir("clone"));
  const docker = new Docker(await startNetwork({ addresses: {}, services: {} }), cwd);
  const member = () => docker.running.get("keelson");
  return {
    host: () => member()?.host,
    directories: [cwd, docker.volumes],
    texts: () => ({ "docker logs": member()!.container.logs() }),
    async start(): Promise<void> {
      for (const command of commands) {
        const printed = await runShell(`docker() { printf '%s\\n' "$@"; }\n${command}`, { cwd, path });
        if (command.startsWith("docker ")) await docker.command(printed.trim().split("\n"));
      }
      await until(
        "healthy",
        async () => (await member()!.container.exec(docker.image.healthCheck)).code === 0,
      );
    },
  };
}

export const manualContainer = (path: string): Promise<Installation> =>
  withDocker(path, commandsOf("container"));

export function bareImage(path: string): Promise<Installation> {
  return withDocker(path, [`docker run -d --name keelson -v keelson:/var/lib/keelson keelson:${version}`]);
}

export async function compose(path: string): Promise<Installation> {
  const clone = asClone(scratchDir("clone"));
  const cwd = join(clone, "keelson");
  const addresses: Record<string, string> = {};
  const project = new Project(cwd, await startNetwork({ addresses, services: {} }), addresses);
  return {
    host: () => project.running.get("keelson-1")?.host,
    directories: [clone, project.state],
    texts: () =>
      Object.fromEntries(project.running.entries().map(([name, { container }]) => [name, container.logs()])),
    async start(): Promise<void> {
      await runShell(`docker() { :; }\n${manualBlock("production compose")}`, { cwd: clone, path });
      await project.up();
      await project.healthy();
      await runShell(manualBlock("production compose client"), { cwd, path });
    },
  };
}

/** Of the manual's values, only the users: the others need S3 and the Prometheus Operator. */
export async function chart(path: string): Promise<Installation> {
  const cwd = asClone(scratchDir("clone"));
  const { auth } = parse(manualBlock("production values")) as { auth: unknown };
  writeFileSync(join(cwd, "values.yaml"), JSON.stringify({ auth }));
  const kubernetes = await startKubernetes(scratchDir("kubernetes"), {
    [`keelson:${version}`]: keelsonImage(),
  });
  const { cache, directory, kubeconfig, kubelet } = kubernetes;
  const helm = `helm() { HOME=${scratchDir("helm")} KUBECONFIG=${kubeconfig} ${helmTool.ensure()} "$@" 2>&1; }`;
  /** Applications mount these Secrets, for their own password and for the CA. */
  const mounted = (name: string): string =>
    Object.entries(cache.data("secrets", "default", name)!)
      .flatMap(([key, value]) => (key === "web-password" ? [] : [value]))
      .join("\n");
  let notes = "";
  return {
    host: () => kubelet.runner("default", "keelson-0")?.host,
    directories: [cwd, join(directory, "pods"), join(directory, "claims")],
    texts: () => ({
      "the chart's notes": notes,
      "the Secret keelson-users": mounted("keelson-users"),
      "the Secret keelson-tls": mounted("keelson-tls"),
      ...Object.fromEntries(
        kubelet.runners
          .values()
          .map(({ pod, logFile }) => [
            pod.metadata.name,
            JSON.stringify(pod) + readFileSync(logFile, "utf8"),
          ]),
      ),
    }),
    async start(): Promise<void> {
      notes = await runShell(`${helm}\n${manualBlock("production helm")}`, { cwd, path });
    },
    stop: () => kubernetes.stop(),
  };
}

/** The installer on a new machine, with the cluster shortened to that machine. */
export async function systemd(): Promise<Installation> {
  const site = await startSite();
  const machine = await site.add("db-1");
  let output = "";
  return {
    host: () => machine.host,
    directories: [asClone(machine.home), machine.root],
    texts: () => ({ "the journal": machine.log(), "the installer's output": output }),
    async start(): Promise<void> {
      await machine.run(commandsOf("managed start")[0]!);
      output = await machine.answer(swap(manualBlock("production systemd"), readmePeers, onlyFirstPeer));
      // This adds the metrics listener. A single member restarts only with --force.
      output += await machine.answer(
        swap(manualBlock("production settings"), "--install", "--install --force"),
      );
    },
    stop: () => site[Symbol.asyncDispose](),
  };
}
