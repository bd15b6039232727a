/** A real terminal with a shell, driven through a tmux server of its own. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureDebianProgram, runToEnd } from "./install";
import { keelsonCommand, scratchDir } from "./server";

export class Terminal {
  readonly #tmux: string[];

  /** The shell has `keelson` on its PATH. */
  constructor(columns: number, env: Readonly<Record<string, string>> = {}) {
    const folder = scratchDir("terminal");
    const words = keelsonCommand().map((word) => `'${word}'`);
    writeFileSync(join(folder, "keelson"), `#!/bin/sh\nexec ${words.join(" ")} "$@"\n`, { mode: 0o755 });
    this.#tmux = [ensureDebianProgram("tmux"), "-u", "-f", "/dev/null", "-S", join(folder, "socket")];
    const variables = Object.entries({
      PATH: `${folder}:${process.env["PATH"]}`,
      PS1: "$ ",
      NO_COLOR: "",
      HISTFILE: "",
      ...env,
    });
    const shell = ["env", ...variables.map((pair) => pair.join("=")), "bash", "--norc", "--noprofile"];
    this.tmux("new-session", "-d", "-x", String(columns), "-y", "30", ...shell);
  }

  tmux(...words: string[]): string {
    return runToEnd([...this.#tmux, ...words], { env: { LC_ALL: "C.UTF-8" } });
  }

  /** Texts, or names of keys such as "Enter" and "C-c". */
  press(...keys: string[]): void {
    this.tmux("send-keys", ...keys);
  }

  /** Types a command on an empty screen. When it ends, the screen says "exit" and its code. */
  async start(command: string): Promise<void> {
    this.press("C-l");
    await this.shows(/^\$\s*$/);
    this.press(`printf '\\033[H\\033[2J'; ${command}; echo exit $?`, "Enter");
  }

  /** Waits until the screen matches, and returns it. Lines that the terminal had to wrap are joined. */
  async shows(pattern: RegExp): Promise<string> {
    for (const endMs = performance.now() + 30_000; ; await Bun.sleep(50)) {
      const screen = this.tmux("capture-pane", "-p", "-J").replace(/ +$/gm, "").trimEnd();
      if (pattern.test(screen)) return screen;
      if (performance.now() > endMs)
        throw new Error(`the terminal does not show ${String(pattern)}:\n${screen}`);
    }
  }

  [Symbol.dispose](): void {
    this.tmux("kill-server");
  }
}
