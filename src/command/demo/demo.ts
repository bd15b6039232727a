/** The command `keelson demo`: a temporary cluster with sample data, and the commands that the user types into it. */
import { BadValue, boolean, custom } from "../../config/flag-types";
import { command } from "../framework/command-line";
import { flag } from "../framework/flag";
import { writeOutFlag } from "../framework/report";
import { DemoCluster, memberNames } from "./cluster";
import { Display } from "./display";
import { readCommands } from "./typed-commands";
import { Workload } from "./workload";

const stopSignals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const;

const portList = custom("port,...", (text) => {
  const ports = text.split(",").map((word) => (/^\d{1,5}$/.test(word) ? Number(word) : NaN));
  if (ports.length <= memberNames.length && ports.every((port) => port < 65_536)) return ports;
  throw new BadValue(`"${text}" is not a list of up to three ports, such as 2379,22379,32379`);
});

export const demoCommand = command({
  // A read of standard input would keep the process alive.
  conventions: { exitsAtOnce: true },
  details:
    "Starts three members in managed mode on 127.0.0.1 in a temporary directory, with Kubernetes-style sample data, a light " +
    "workload and backups. TLS and authentication are disabled. ETCD_* and KEELSON_* variables are ignored. " +
    "All data is deleted when the demo exits.",
  notes: `While the demo runs, type one of these commands and press Enter:
  stop [member]   shut down a member gracefully (default: the leader)
  kill [member]   crash a member (default: the leader)
  start [member]  restart a member (default: all stopped members)
  status          list the members and their console URLs
  quit            stop the members and delete all data, like Ctrl+C`,
  examples: ["%", "% --ports 4001,4002,4003 --no-load"],
  flags: {
    ports: flag(portList, "client ports; if a port is in use, omitted or 0, a free port is used instead", {
      fallback: "2379,22379,32379",
    }),
    "no-load": flag(boolean, "write the sample data, but do not run the background workload"),
    "write-out": writeOutFlag,
  },
  async run({ flags, environment }) {
    const ended = Promise.withResolvers<undefined>();
    for (const signal of stopSignals) process.on(signal, () => ended.resolve(undefined));
    const display = new Display(flags.writeOut === "json");
    const cluster = new DemoCluster(flags.ports, environment);
    const workload = new Workload(cluster, (message) => display.notice(message));
    const start = async (): Promise<void> => {
      display.starting();
      await cluster.start();
      await workload.start(flags.noLoad !== true);
      display.ready(cluster);
      cluster.onChange = (change) => display.changed(change, cluster);
      await readCommands(cluster, display);
    };
    try {
      await Promise.race([ended.promise, start()]);
    } finally {
      workload.stop();
      await cluster.remove();
    }
    display.removed(cluster.directory);
  },
});
