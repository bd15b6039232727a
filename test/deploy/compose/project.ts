/** Stands in for Docker: runs the Keelson services that the real `docker-compose config` reports. */
import { chownSync, existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { composeTool } from "../../tools/deploy-tools";
import { repositoryDir, runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import { Container, type Mount } from "../containers/container";
import { keelsonImage } from "../containers/image";
import type { Host, Network } from "../containers/network";

export interface Service {
  readonly image: string;
  readonly hostname?: string;
  readonly command?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly ports: readonly {
    readonly host_ip: string;
    readonly published: string;
    readonly target: number;
  }[];
  readonly volumes: readonly {
    readonly type: "bind" | "volume";
    readonly source: string;
    readonly target: string;
    readonly read_only?: boolean;
  }[];
  readonly tmpfs?: readonly string[];
  readonly healthcheck?: { readonly test: readonly string[] };
  readonly restart: string;
  readonly read_only?: boolean;
  readonly cap_drop?: readonly string[];
}

export function readServices(directory: string, variables = {}, flags: readonly string[] = []) {
  const text = runToEnd([composeTool.ensure(), ...flags, "config", "--format=json"], {
    cwd: directory,
    env: variables,
  });
  return (JSON.parse(text) as { services: Readonly<Record<string, Service>> }).services;
}

interface Running {
  readonly service: Service;
  readonly container: Container;
  readonly host: Host;
  readonly forwarders: readonly Server[];
}

export class Project {
  readonly running = new Map<string, Running>();
  readonly #image = keelsonImage();
  /** Has the volumes and the logs. */
  readonly state = scratchDir("compose");

  constructor(
    private readonly directory: string,
    private readonly network: Network,
    /** The network's DNS records. */
    private readonly addresses: Record<string, string>,
  ) {}

  /** Like `up -d`, but it does not replace a container whose settings have changed. */
  async up(variables = {}): Promise<void> {
    for (const [name, service] of Object.entries(readServices(this.directory, variables)))
      if (service.image.startsWith("keelson:") && !this.running.has(name)) await this.#start(name, service);
  }

  async healthy(): Promise<void> {
    for (const [name, { service, container }] of this.running) {
      const check = async (): Promise<boolean> => {
        await Bun.sleep(300);
        if (container.exitCodes.includes(2)) throw new Error(`${name} has rejected its flags`);
        return (await container.exec(service.healthcheck!.test.slice(1))).code === 0;
      };
      await until(`${name} is healthy`, check, 90_000).catch((error: unknown) => {
        throw new Error(container.logs().slice(-6_000), { cause: error });
      });
    }
  }

  /** Like `rm --stop`. Resolves to the exit code. */
  async remove(name: string): Promise<number> {
    const { container, host, forwarders } = this.running.get(name)!;
    this.running.delete(name);
    const code = await container.stop(15_000);
    delete this.addresses[name];
    for (const forwarder of forwarders) forwarder.close();
    await host.remove();
    return code;
  }

  removeVolume(name: string): void {
    rmSync(join(this.state, name), { recursive: true });
  }

  /** A new volume belongs to root, unless the image has given its mount point to its user. */
  #volume(name: string, target: string): string {
    const path = join(this.state, name);
    if (existsSync(path)) return path;
    mkdirSync(path);
    const dockerfile = readFileSync(join(repositoryDir, "Dockerfile"), "utf8");
    const owned = dockerfile.match(/(?<=(?:--home-dir|install -d -o keelson.*) )\/\S+/g)!;
    if (owned.some((one) => one === target)) chownSync(path, this.#image.uid, this.#image.uid);
    return path;
  }

  async #start(name: string, service: Service): Promise<void> {
    const host = await this.network.addHost({ hostname: service.hostname!, ndots: 0 });
    this.addresses[name] = host.address;
    const mounts: Mount[] = [
      ...service.volumes.map(({ type, source, target, read_only: readOnly = false }) => ({
        source: type === "bind" ? source : this.#volume(source, target),
        target,
        readOnly,
      })),
      ...(service.tmpfs ?? []).map((target) => {
        const source = scratchDir("tmpfs");
        chownSync(source, this.#image.uid, this.#image.uid);
        return { source, target };
      }),
    ];
    const container = new Container({
      host,
      image: this.#image,
      command: [...this.#image.entrypoint, ...service.command!],
      env: service.environment ?? {},
      mounts,
      readOnlyRoot: service.read_only ?? false,
      restart: ["always", "unless-stopped"].includes(service.restart) ? "always" : "never",
      logFile: join(this.state, `${name}.log`),
    });
    const forwarders = service.ports.map(({ host_ip: address, published, target }) =>
      createServer((client) => {
        pipeline(client, connect(target, host.address), client, () => client.destroy());
      }).listen(Number(published), address),
    );
    this.running.set(name, { service, container, host, forwarders });
  }
}
