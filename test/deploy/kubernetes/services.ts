/** What CoreDNS and kube-proxy do: the DNS names of Services and pods, and cluster IPs. */
import { connect, createServer, type Server } from "node:net";
import type { Zone } from "../../tools/dns";
import type { Network } from "../containers/network";
import type { Cache } from "./api";
import type { Service } from "./objects";

export const clusterDomain = "cluster.local";

interface Address {
  readonly host: string;
  readonly port: number;
}

/** Forwards each connection to what `choose` returns, or resets it. */
export function forward(from: Address, choose: () => Address | undefined): Server {
  return createServer({ noDelay: true }, (client) => {
    const target = choose();
    if (target === undefined) return void client.resetAndDestroy();
    const server = connect({ ...target, noDelay: true });
    for (const [one, other] of [
      [client, server],
      [server, client],
    ] as const) {
      one.pipe(other);
      one.on("error", () => other.destroy());
    }
  })
    .listen(from)
    .unref();
}

/** The ready endpoints of a Service. The controller counts all as ready with `publishNotReadyAddresses`. */
function backendsOf(cache: Cache, { metadata }: Service, portName: string) {
  return [...cache.endpointSlices.values()]
    .filter(
      ({ metadata: { namespace, labels } }) =>
        namespace === metadata.namespace && labels?.["kubernetes.io/service-name"] === metadata.name,
    )
    .flatMap(({ endpoints, ports }) => {
      const port = ports?.find(({ name }) => name === portName)?.port;
      if (port === undefined) return [];
      const ready = (endpoints ?? []).filter(({ conditions }) => conditions.ready);
      return ready.map(({ addresses, hostname }) => ({ host: addresses[0]!, port, hostname }));
    });
}

export function zoneOf(cache: Cache): Zone {
  const addresses: Record<string, string[]> = {};
  const services: Record<string, { name: string; port: number }[]> = {};
  for (const service of cache.services.values()) {
    const name = `${service.metadata.name}.${service.metadata.namespace}.svc.${clusterDomain}`;
    const { clusterIP, ports } = service.spec;
    if (clusterIP !== "None") {
      addresses[name] = [clusterIP];
      continue;
    }
    for (const { name: portName } of ports) {
      for (const { host, port, hostname = host.replaceAll(".", "-") } of backendsOf(
        cache,
        service,
        portName,
      )) {
        addresses[name] = [...new Set([...(addresses[name] ?? []), host])];
        addresses[`${hostname}.${name}`] = [host];
        (services[`_${portName}._tcp.${name}`] ??= []).push({ name: `${hostname}.${name}`, port });
      }
    }
  }
  return { addresses, services };
}

/** Returns a function that opens the ports of new Services. */
export function clusterIpProxy(cache: Cache, network: Network): () => void {
  const open = new Set<string>();
  let connectionCount = 0;
  return () => {
    for (const service of cache.services.values()) {
      const { clusterIP: host, ports } = service.spec;
      for (const { name, port } of host === "None" ? [] : ports) {
        if (open.has(`${host}:${port}`)) continue;
        open.add(`${host}:${port}`);
        network.addAddress(host);
        forward({ host, port }, () => {
          const current = [...cache.services.values()].find(({ spec }) => spec.clusterIP === host);
          const backends = current === undefined ? [] : backendsOf(cache, current, name);
          return backends[connectionCount++ % backends.length];
        });
      }
    }
  };
}
