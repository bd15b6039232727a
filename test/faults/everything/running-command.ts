/** A command that runs in the background, so that the operator can interrupt it. */
import type { Journal } from "./journal";

export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export class RunningCommand {
  /** What it has printed so far. */
  stdout = "";
  readonly #ended: Promise<CommandResult>;
  #result: CommandResult | undefined;

  constructor(
    private readonly journal: Journal,
    private readonly child: Bun.Subprocess<Blob | "ignore", "pipe", "pipe">,
  ) {
    this.#ended = this.#follow();
  }

  async #follow(): Promise<CommandResult> {
    const stderr = this.child.stderr.text();
    for await (const text of this.child.stdout.pipeThrough(new TextDecoderStream())) this.stdout += text;
    return (this.#result = { code: await this.child.exited, stdout: this.stdout, stderr: await stderr });
  }

  /** Throws if the command exits first. */
  async until(what: string, isReached: () => Promise<boolean> | boolean): Promise<void> {
    await this.journal.until(what, () => this.#result !== undefined || isReached());
    if (this.#result !== undefined)
      throw new Error(`the command has exited: ${JSON.stringify(this.#result)}`);
  }

  /** Suspends the command during `work`, and then lets it run to its end. */
  async finishAfter(work: () => Promise<void>): Promise<CommandResult> {
    this.child.kill("SIGSTOP");
    await work();
    this.child.kill("SIGCONT");
    return this.#ended;
  }

  interrupt(): Promise<CommandResult> {
    this.child.kill("SIGINT");
    return this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.child.kill("SIGKILL");
    await this.#ended;
  }
}
