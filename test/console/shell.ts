/** A directory in which the commands that the console prints are run, exactly as printed. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonCommand, scratchDir, Server } from "../tools/server";
import { steadyLeaderEnv } from "./steady-cluster";

export class Shell implements AsyncDisposable {
  readonly #folder = scratchDir("console-shell");
  readonly #env = { ...steadyLeaderEnv, PATH: `${this.#folder}:${process.env["PATH"] ?? ""}` };
  readonly #servers: Server[] = [];

  constructor() {
    writeFileSync(join(this.#folder, "keelson"), `#!/bin/sh\nexec ${keelsonCommand().join(" ")} "$@"\n`, {
      mode: 0o755,
    });
    // Without --fail, curl exits with 0 after an error response.
    writeFileSync(join(this.#folder, ".curlrc"), "fail-with-body\nsilent\n");
  }

  async run(command: string): Promise<{ code: number; out: string }> {
    const child = Bun.spawn(["sh", "-c", `exec 2>&1; ${command}`], {
      cwd: this.#folder,
      env: { PATH: this.#env.PATH, CURL_HOME: this.#folder },
      stdin: "ignore",
    });
    const [code, out] = await Promise.all([child.exited, child.stdout.text()]);
    return { code, out };
  }

  /** Starts a member without waiting for it to become ready. */
  start(command: string): Server {
    const port = Number(/--listen-client-urls \S+:(\d+)/.exec(command)![1]);
    const log = join(this.#folder, `${this.#servers.length}.log`);
    const words = ["sh", "-c", `cd ${this.#folder} && exec ${command}`];
    const server = new Server("keelson", words, port, this.#folder, log, this.#env);
    this.#servers.push(server);
    return server;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.kill()));
  }
}
