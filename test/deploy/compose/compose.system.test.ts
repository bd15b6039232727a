import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { keelsonVersion } from "../../../src/base/version";
import { composeTool, promtoolTool } from "../../tools/deploy-tools";
import { ensureDebianProgram, runToEnd } from "../../tools/install";
import { manualBlock, manualPath } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { until, untilAnswered } from "../../tools/until";
import { isolatedTest } from "../containers/isolation";
import { startNetwork } from "../containers/network";
import { runShell } from "../manual-shell";
import { expectMonitoringFits } from "../monitoring/exported";
import { Project, readServices } from "./project";

const members = ["keelson-1", "keelson-2", "keelson-3"];

/** Runs the manual's block, without its call of Docker. */
async function initProject() {
  const [parent, path] = [scratchDir("project"), manualPath()];
  const script = `umask 077; docker() { echo "docker $*"; }\n${manualBlock("production compose")}`;
  expect(await runShell(script, { cwd: parent, path })).toEndWith("\ndocker compose up -d --wait\n");
  return { cwd: join(parent, "keelson"), path };
}

/** The commands that the comment at the top of `compose.yaml` gives for encryption at rest. */
function encryptionCommands(cwd: string): string {
  const comment = /^# To enable encryption.*\n#\n((?:#   .*\n)+)/m.exec(
    readFileSync(join(cwd, "compose.yaml"), "utf8"),
  );
  return comment![1]!.replaceAll(/^#   /gm, "");
}

test("all services are confined, and the members share one command line", async () => {
  const { cwd } = await initProject();
  expect(Object.keys(readServices(cwd))).toEqual([...members, "prometheus"]);
  const services = readServices(cwd, {}, ["--profile=grafana"]);
  expect(Object.keys(services)).toContain("grafana");
  for (const service of Object.values(services)) {
    expect(service).toMatchObject({ read_only: true, cap_drop: ["ALL"], restart: "unless-stopped" });
    expect(service.ports.map(({ host_ip: address }) => address)).toEqual(["127.0.0.1"]);
    for (const { source, read_only: readOnly } of service.volumes.filter(({ type }) => type === "bind")) {
      expect([source, existsSync(source), readOnly]).toEqual([source, true, true]);
      expect(existsSync(join(source, "ca.key"))).toBe(false);
    }
  }
  for (const name of members) {
    const { command } = services["keelson-1"]!;
    expect(services[name]).toMatchObject({ image: `keelson:${keelsonVersion}`, hostname: name, command });
  }
});

/** Returns the metrics of the running targets in Prometheus's configuration. */
async function scrape(directory: string, addresses: Record<string, string>): Promise<Record<string, string>> {
  const config = parse(readFileSync(join(directory, "monitoring/prometheus.yml"), "utf8")) as {
    scrape_configs: [{ static_configs: [{ targets: string[] }] }];
  };
  const texts: Record<string, string> = {};
  for (const target of config.scrape_configs[0].static_configs[0].targets) {
    const [name, port] = target.split(":");
    const address = addresses[name!];
    if (address !== undefined)
      texts[target] = await (await fetch(`http://${address}:${port}/metrics`)).text();
  }
  return texts;
}

isolatedTest(
  import.meta.path,
  "the cluster is secure and monitored, and survives kills and lost volumes",
  async () => {
    const shell = await initProject();
    const addresses: Record<string, string> = {};
    const network = await startNetwork({ addresses, services: {} });
    const project = new Project(shell.cwd, network, addresses);
    const containerOf = (name: string) => project.running.get(name)!.container;
    /** Resolves to the first scrape that matches all patterns. */
    const exported = async (...patterns: RegExp[]) => {
      let scrapes: Record<string, string> = {};
      const matches = async (): Promise<boolean> => {
        await Bun.sleep(200);
        scrapes = await scrape(shell.cwd, addresses);
        return patterns.every((pattern) => pattern.test(Object.values(scrapes).join("")));
      };
      await untilAnswered(patterns.join(), matches, 90_000);
      return scrapes;
    };
    const client = manualBlock("production compose client");
    const connection = client.slice(client.indexOf("--endpoints")).trim();
    const asRoot = (command: string) => runShell(`${command} ${connection}`, shell);
    const greetingAt = (port: number) =>
      runShell(
        `keelson ctl get greeting --print-value-only ${connection.replace(/ \S+/, ` 127.0.0.1:${port}`)}`,
        shell,
      );

    await runShell(encryptionCommands(shell.cwd), shell);
    await project.up();
    await project.healthy();
    await exported(
      /^keelson_snapshot_last_success_timestamp_seconds\S* [1-9]/m,
      /^keelson_encryption_state\{state="encrypted"\} 1$/m,
    );
    expect((await runShell(client, shell)) + (await asRoot("keelson ctl member list"))).toMatch(
      /^OK\n.*https:\/\/keelson-2:2380, https:\/\/keelson-2:2379/s,
    );
    const anonymous = await containerOf("keelson-1").exec(["keelson", "ctl", "get", "greeting"]);
    expect(anonymous.stderr).toContain("user name is empty");
    expect(await asRoot("keelson apply -f apply.yaml --dry-run")).toMatch(/no changes/i);

    runToEnd([promtoolTool.ensure(), "check", "config", "monitoring/prometheus.yml"], shell);
    const scrapes = await exported(
      /^keelson_snapshot_archived_timestamp_seconds/m,
      /^keelson_cluster_reachable_voters 3$/m,
    );
    expect(Object.keys(scrapes)).toHaveLength(3);
    expectMonitoringFits(scrapes);

    await runShell(`umask 077\n${manualBlock("production renew")}`, shell);
    for (const name of members) containerOf(name).kill("SIGKILL");
    await until("all have exited", () => members.every((name) => containerOf(name).exitCodes.length === 1));
    await project.healthy();
    expect(await greetingAt(2379)).toBe("hello\n");

    expect(await project.remove("keelson-2")).toBe(0);
    await exported(/^keelson_cluster_reachable_voters 2$/m);
    project.removeVolume("data-2");
    await project.up();
    await project.healthy();
    await exported(
      /^keelson_cluster_reachable_voters 3$/m,
      /^keelson_managed_steps_total\{step="repair-started"\} 1$/m,
    );
    expect(await greetingAt(22379)).toBe("hello\n");

    const curl = 'curl -fsS --cacert secrets/certs/ca.crt -u "root:$(cat secrets/shared/root-password)"';
    await runShell(`${curl} -X POST https://127.0.0.1:2379/api/v1/backups`, shell);
    await exported(/^keelson_snapshot_last_revision\S* 2$/m);
    const down = () => Promise.all(members.map((name) => project.remove(name)));
    await down();
    for (const volume of ["data-1", "data-2", "data-3"]) project.removeVolume(volume);
    await project.up();
    await exported(/^keelson_managed_waiting\{reason="restore"\} 1$/m);
    await down();
    await runShell("cp ../backup.key secrets/shared/ && keelson init compose .", shell);
    await project.up({ RESTORE_FROM: "/var/backups/keelson", RESTORE_IDENTITY: "backup.key" });
    await project.healthy();
    expect(await greetingAt(32379)).toBe("hello\n");

    await down();
    network.stop();
  },
  () => {
    ensureDebianProgram("curl");
    composeTool.ensure();
    promtoolTool.ensure();
  },
);
