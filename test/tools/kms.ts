/** Provides a KMS v2 plugin that is built on Kubernetes' own Go module. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KmsClient } from "../../src/client/kms-client";
import { killAtExit, signalChild } from "./children";
import { goTool } from "./go";
import { scratchDir } from "./server";
import { until } from "./until";

export const kmsPluginTool = goTool("kms-plugin", join(import.meta.dir, "kms-plugin"), ".");

export class KmsPlugin {
  readonly #stateFile = join(scratchDir("kms"), "state.json");
  readonly #socketPath: string;
  #child: ReturnType<typeof spawn> | undefined;
  #output = "";

  /** Plugins with different values of `secret` have different keys under the same IDs. */
  constructor(
    keyIds: readonly string[],
    socket: "file" | "abstract" = "file",
    private readonly secret = "",
  ) {
    this.#socketPath = `${socket === "file" ? "" : "/@"}${this.#stateFile}.sock`;
    this.set(keyIds);
  }

  get endpoint(): string {
    return `unix://${this.#socketPath}`;
  }

  /** The keys that the plugin was asked to encrypt. */
  get plaintexts(): Buffer[] {
    return Array.from(this.#output.matchAll(/^plaintext (\w+)$/gm), ([, hex]) => Buffer.from(hex!, "hex"));
  }

  /** The last key encrypts. With `outage`, the plugin runs, but fails with that error. */
  set(keyIds: readonly string[], outage = ""): void {
    writeFileSync(`${this.#stateFile}.new`, JSON.stringify({ keyIds, outage, secret: this.secret }));
    renameSync(`${this.#stateFile}.new`, this.#stateFile);
  }

  async start(): Promise<this> {
    const child = spawn(kmsPluginTool.ensure(), [this.endpoint, this.#stateFile], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    child.stdout.on("data", (chunk: Buffer) => (this.#output += chunk.toString()));
    killAtExit(child);
    this.#child = child;
    const client = new KmsClient(this.#socketPath, 5_000);
    await until("the KMS plugin responds", () => client.call("status", {}).then(Boolean, () => false));
    return this;
  }

  signal(signal: NodeJS.Signals): void {
    if (this.#child !== undefined) signalChild(this.#child, signal);
  }

  async kill(): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (child?.kill("SIGKILL") === true) await once(child, "close");
    rmSync(`${this.#stateFile}.sock`, { force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill();
  }
}
