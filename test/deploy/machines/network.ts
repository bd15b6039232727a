/** A network on which this process and all machines resolve each other's names. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { runToEnd, which } from "../../tools/install";
import { manualPath } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import { startNetwork } from "../containers/network";
import { Machine } from "./machine";

export async function startMachines(path = manualPath()) {
  const addresses: Record<string, string | string[]> = {};
  const network = await startNetwork({ addresses, services: {} });
  const homes = scratchDir("homes");
  const hosts = join(homes, "hosts");
  writeFileSync(hosts, "127.0.0.1 localhost\n");
  runToEnd([which("mount")!, "--bind", hosts, "/etc/hosts"]);
  return {
    addresses,
    bridge: network,
    path,
    async add(hostname: string, isInDns = true): Promise<Machine> {
      const host = await network.addHost({ hostname });
      if (isInDns) addresses[hostname] = host.address;
      writeFileSync(hosts, `${host.address} ${hostname}\n`, { flag: "a" });
      return new Machine(host, homes, path);
    },
    [Symbol.dispose]: () => network.stop(),
  };
}
