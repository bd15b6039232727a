/** Prints the demo's instructions and events: as text, or as one JSON object per line. */
import { paint, printLines } from "../framework/output";
import type { Change, DemoCluster } from "./cluster";
import { deletedNamespace } from "./sample-data";

export const commandsHint = "Commands: stop [member], kill [member], start [member], status, quit.";

export const suggestions = [
  "keelson status",
  "keelson top",
  "keelson ctl get config/ --prefix",
  "keelson ctl history /registry/deployments/shop/checkout",
  "keelson undelete",
  `keelson undelete --namespace ${deletedNamespace} --yes`,
];

function membersOf(cluster: DemoCluster) {
  return cluster.members.map((member) => ({
    name: member.name,
    url: member.url,
    consoleUrl: member.consoleUrl,
    pid: member.pid,
    running: member.isServing,
    leader: member === cluster.leader && cluster.hasQuorum,
  }));
}

export class Display {
  constructor(private readonly isJson: boolean) {}

  #print(json: object, lines: readonly string[]): void {
    printLines(this.isJson ? [JSON.stringify(json)] : lines);
  }

  starting(): void {
    this.#print({ event: "starting" }, ["Starting three members and writing the sample data..."]);
  }

  ready(cluster: DemoCluster): void {
    const { directory, backupDirectory, unavailablePorts } = cluster;
    const { consoleUrl } = cluster.members[0]!;
    const endpoints = cluster.members.map(({ url }) => new URL(url).host).join();
    this.#print(
      { event: "ready", consoleUrl, endpoints, directory, backupDirectory, members: membersOf(cluster) },
      [
        ...unavailablePorts.map((port) => `Port ${port} is not available; using a free port instead.`),
        "",
        `  Console    ${paint("bold", consoleUrl)}`,
        `  Leader     ${cluster.leader?.name ?? "none"}`,
        `  Directory  ${directory} (data, logs and backups)`,
        "",
        "Try these commands in another terminal:",
        // Always printed: the user's own variables may point to a real cluster. Its secret would turn on TLS for
        // endpoints without a scheme.
        `  export KEELSON_ENDPOINTS=${cluster.members.map(({ url }) => url).join()}`,
        ...suggestions.map((line) => `  ${line}`),
        "",
        `To watch a failover, type ${paint("bold", "kill")} and press Enter; ${paint("bold", "start")} restarts the member.`,
        commandsHint,
        "Press Ctrl+C to stop the demo and delete its data.",
        "",
      ],
    );
  }

  changed(change: Change, cluster: DemoCluster): void {
    const { name, consoleUrl } = change.member;
    const json = { ...change, member: name, members: membersOf(cluster) };
    if (change.event === "leader")
      return this.#print(json, [`New leader: ${paint("green", name)} (term ${change.term})`]);
    const { running, members, hasQuorum } = cluster;
    const count = `${running.length} of ${members.length} members running`;
    const quorum = hasQuorum
      ? []
      : [`${paint("red", "No quorum")} (${count}): writes fail. Type "start" to recover.`];
    if (change.event === "started")
      return this.#print(json, [`${name} started. Console: ${consoleUrl}`, ...quorum]);
    const what =
      change.problem === undefined ? "stopped." : `exited (${change.problem}); see ${change.member.logFile}.`;
    const remaining = running.slice(0, 1).map((one) => ` The console is available at ${one.consoleUrl}`);
    this.#print(json, [`${paint("yellow", name)} ${what}${remaining.join("")}`, ...quorum]);
  }

  status(cluster: DemoCluster): void {
    const members = membersOf(cluster);
    const followerRole = cluster.leader !== undefined && cluster.hasQuorum ? "Follower" : "No leader";
    this.#print(
      { event: "status", members },
      members.map(({ name, running, leader, consoleUrl }) =>
        running
          ? `${name}  ${(leader ? "Leader" : followerRole).padEnd(9)}  ${consoleUrl}`
          : `${name}  Stopped`,
      ),
    );
  }

  notice(message: string): void {
    this.#print({ event: "notice", message }, [message]);
  }

  removed(directory: string): void {
    this.#print({ event: "removed", directory }, ["", `Stopped the members and deleted ${directory}.`]);
  }
}
