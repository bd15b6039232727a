/** A running command as an operator's terminal shows it: standard output and standard error are one text. */
import type { Subprocess } from "bun";
import { until } from "../tools/until";

/** Waits are long, because two cores run three control planes. They only detect hangs. */
export const patienceMs = 300_000;

export class Command {
  readonly #child: Subprocess<"pipe", "pipe", "pipe">;
  #output = "";
  #exitCode: number | undefined;

  constructor(
    readonly title: string,
    command: readonly string[],
    env: Readonly<Record<string, string>>,
  ) {
    const child = Bun.spawn([...command], { cwd: "/", env, stdio: ["pipe", "pipe", "pipe"] });
    this.#child = child;
    const reading = [child.stdout, child.stderr].map(async (stream) => {
      for await (const piece of stream) this.#output += Buffer.from(piece).toString();
    });
    void Promise.all([child.exited, ...reading]).then(([code]) => (this.#exitCode = code));
  }

  get isRunning(): boolean {
    return this.#exitCode === undefined;
  }

  async pressEnter(): Promise<void> {
    await this.#child.stdin.write("\n");
    await this.#child.stdin.flush();
  }

  async prints(text: string): Promise<void> {
    await this.#wait(`prints "${text}"`, () => this.#output.includes(text) || !this.isRunning);
    if (!this.#output.includes(text)) throw this.#error(`exited without printing "${text}"`);
  }

  /** Waits for the exit, and returns the output. */
  async succeeds(): Promise<string> {
    await this.#wait("exits", () => !this.isRunning);
    if (this.#exitCode !== 0) throw this.#error(`exited with code ${this.#exitCode}`);
    return this.#output;
  }

  /** Waits for an exit with an error, and returns the output. */
  async fails(): Promise<string> {
    await this.#wait("exits", () => !this.isRunning);
    if (this.#exitCode === 0) throw this.#error("should have failed");
    return this.#output;
  }

  #wait(what: string, holds: () => boolean): Promise<void> {
    return until(what, holds, patienceMs).catch((error: unknown) => {
      throw this.#error(String(error));
    });
  }

  #error(problem: string): Error {
    return new Error(`${this.title}\n${problem}. Its output:\n${this.#output.slice(-6_000)}`);
  }
}
