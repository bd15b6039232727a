/** A private bridge with a DNS server, and hosts on it. A host is what the containers of one pod share. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { startDns, type Zone } from "../../tools/dns";
import { runToEnd } from "../../tools/install";
import { isIsolated } from "./isolation";

/** The address of the test itself and of the DNS server, as the hosts see it. */
export const gateway = "10.88.0.1";

export interface HostOptions {
  readonly hostname: string;
  /** Put before the host name in /etc/hosts. */
  readonly fullName?: string;
  readonly searchDomains?: readonly string[];
  /** The resolver option: names with fewer dots are tried with the search domains first. */
  readonly ndots?: number;
}

export interface Host {
  readonly hostname: string;
  readonly address: string;
  /** The process that holds the network and UTS namespaces. */
  readonly pid: number;
  /** Files for /etc, by name. */
  readonly files: Readonly<Record<string, string>>;
  /** Call it after its containers have exited. */
  remove(): Promise<void>;
}

export interface Network {
  /** No address is used twice, so a replaced host has a new one. */
  addHost(options: HostOptions): Promise<Host>;
  /** Lets the test listen on a further address. */
  addAddress(address: string): void;
  stop(): void;
}

function ip(command: string, prefix: readonly string[] = []): void {
  runToEnd([...prefix, "ip", ...command.split(" ")]);
}

function resolverFiles(address: string, options: HostOptions): Record<string, string> {
  const { hostname, fullName, searchDomains = [], ndots = 1 } = options;
  const search = searchDomains.length === 0 ? "" : `search ${searchDomains.join(" ")}\n`;
  return {
    hostname: `${hostname}\n`,
    hosts: `127.0.0.1\tlocalhost\n::1\tlocalhost\n${address}\t${fullName === undefined ? "" : `${fullName}\t`}${hostname}\n`,
    "resolv.conf": `${search}nameserver ${gateway}\noptions ndots:${ndots}\n`,
  };
}

async function addHost(number: number, options: HostOptions): Promise<Host> {
  const { hostname } = options;
  const script = 'printf %s "$0" > /proc/sys/kernel/hostname && echo ready && exec cat';
  const holder = spawn("unshare", ["--net", "--uts", "sh", "-c", script, hostname], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const exited = once(holder, "exit");
  await Promise.race([once(holder.stdout, "data"), exited]);
  const pid = holder.pid!;
  const address = `10.88.${1 + Math.floor(number / 200)}.${10 + (number % 200)}`;
  ip(`link add veth${number} up master bridge0 type veth peer name eth0 netns ${pid}`);
  const inside = ["nsenter", "--net", `--target=${pid}`];
  ip("link set lo up", inside);
  ip("link set eth0 up", inside);
  ip(`address add ${address}/16 dev eth0`, inside);
  ip(`route add default via ${gateway}`, inside);
  const remove = async (): Promise<void> => {
    holder.kill("SIGKILL");
    await exited;
  };
  return { hostname, address, pid, files: resolverFiles(address, options), remove };
}

/** Creates the bridge, once per isolated process. Nothing on it has a route to the outside. */
export async function startNetwork(zone: Zone): Promise<Network> {
  if (!isIsolated)
    throw new Error("startNetwork would change the host: call it in isolatedTest or runIsolated");
  ip("link set lo up");
  // Without a fixed MAC address, a bridge takes that of a port, and changes it when the port is removed.
  ip("link add bridge0 address 02:00:00:00:00:01 up type bridge");
  ip(`address add ${gateway}/16 dev bridge0`);
  const dns = await startDns(zone, 53, gateway);
  let hostCount = 0;
  return {
    addHost: (options) => addHost(hostCount++, options),
    addAddress: (address) => ip(`address replace ${address}/32 dev lo`),
    stop: () => dns.stop(),
  };
}
