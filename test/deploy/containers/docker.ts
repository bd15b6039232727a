/** Stands in for the `docker` commands of the manual. It rejects flags that it does not know. */
import { chmodSync, chownSync, mkdirSync } from "node:fs";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { version } from "../../../package.json";
import { runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import { Container, type Mount } from "./container";
import { keelsonImage } from "./image";
import type { Host, Network } from "./network";

const runFlags = {
  detach: { type: "boolean", short: "d" },
  rm: { type: "boolean" },
  name: { type: "string" },
  hostname: { type: "string" },
  // A published port only forwards to the container's address, which the test can reach directly.
  publish: { type: "string", short: "p" },
  volume: { type: "string", short: "v", multiple: true },
} as const;

interface Detached {
  readonly container: Container;
  readonly host: Host;
  readonly mounts: readonly Mount[];
}

export class Docker {
  readonly image = keelsonImage();
  readonly volumes = scratchDir("volumes");
  /** By name. */
  readonly running = new Map<string, Detached>();

  constructor(
    private readonly network: Network,
    private readonly cwd: string,
  ) {}

  /** Takes the arguments of `docker`. Rejects if the command fails. */
  async command([verb, ...words]: readonly string[]): Promise<void> {
    if (verb === "run") await this.#run(words);
    else if (verb === "exec") await this.#exec(words);
    else if (verb === "cp") this.#copyOut(words);
    else throw new Error(`unsupported command: docker ${verb}`);
  }

  async #run(words: readonly string[]): Promise<void> {
    const imageAt = words.indexOf(`keelson:${version}`);
    const { values } = parseArgs({ args: words.slice(0, imageAt), options: runFlags });
    const host = await this.network.addHost({ hostname: values.hostname ?? "0123456789ab" });
    const mounts = (values.volume ?? []).map((text) => this.#mount(text));
    const container = new Container({
      host,
      image: this.image,
      command: [...this.image.entrypoint, ...words.slice(imageAt + 1)],
      mounts,
      logFile: join(scratchDir("log"), "log"),
    });
    if (values.detach === true) this.running.set(values.name!, { container, host, mounts });
    else if ((await container.finished) !== 0) throw new Error(container.logs());
  }

  #mount(text: string): Mount {
    const [name, target, mode] = text.split(":") as [string, string, string?];
    const readOnly = mode === "ro";
    if (name.startsWith("/")) return { source: name, target, readOnly };
    // A volume takes the owner and the mode of the image's home directory.
    const source = join(this.volumes, name);
    mkdirSync(source, { recursive: true });
    chmodSync(source, 0o700);
    chownSync(source, this.image.uid, this.image.uid);
    return { source, target, readOnly };
  }

  async #exec([name, ...command]: readonly string[]): Promise<void> {
    const { container } = this.running.get(name!)!;
    // Docker's `run -d` returns only when the process exists.
    await until(
      "the container runs",
      async () => (await container.exec(["keelson", "--version"])).code === 0,
    );
    const { code, stderr } = await container.exec(command);
    if (code !== 0) throw new Error(stderr + container.logs());
  }

  #copyOut([from, to]: readonly string[]): void {
    const [name, path] = from!.split(":") as [string, string];
    const { source, target } = this.running.get(name)!.mounts.find((one) => path.startsWith(one.target))!;
    runToEnd(["cp", "-r", "--preserve=mode", join(source, relative(target, path)), to!], { cwd: this.cwd });
  }
}
