/** What `keelson scale` and `keelson managed` share: flags, exit codes, retries and progress. */
import { messageOf } from "../../base/errors";
import type { Conventions } from "../framework/command-line";
import { flag, type ValuesOf } from "../framework/flag";
import { writeOutFlag } from "../framework/report";
import { Remote, remoteFlags, timerDuration } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { ManagedClient, Unavailable } from "./client";

export const exitCodes = { ok: 0, failed: 1, pending: 3 } as const;

export const conventions: Partial<Conventions> = { errorText: (error) => safe(messageOf(error)) };

export const sessionFlags = { ...remoteFlags, "write-out": writeOutFlag };

export const timeoutFlag = <const Fallback extends string>(fallback: Fallback) =>
  flag(timerDuration, "timeout for the whole command", { fallback });

/** How long a change is retried. This covers an election and a restart, but does not hide a wrong endpoint for long. */
const retryMs = 15_000;
const pollMs = 200;

export class Session {
  readonly client: ManagedClient;
  readonly #remote: Remote;
  readonly #say: (line: string) => void;
  readonly #said = new Set<string>();
  readonly #timer: Timer;
  #isOver = false;

  private constructor(remote: Remote, timeoutMs: number, say: (line: string) => void) {
    this.client = new ManagedClient(remote);
    this.#remote = remote;
    this.#say = say;
    this.#timer = setTimeout(() => this[Symbol.dispose](), timeoutMs);
  }

  static async open(
    flags: ValuesOf<typeof sessionFlags>,
    timeoutMs: number,
    say: (line: string) => void,
  ): Promise<Session> {
    return new Session(await Remote.of(flags), timeoutMs, say);
  }

  [Symbol.dispose](): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#remote.close();
  }

  /** Prints a line of progress, unless it was printed before. */
  progress(line: string): void {
    if (!this.#said.has(line)) this.#say(safe(line));
    this.#said.add(line);
  }

  submit<Result>(send: () => Promise<Result>, what: string, isDryRun: boolean): Promise<Result> {
    return this.retry(send).catch((error: unknown) => {
      if (!(error instanceof Unavailable) || isDryRun) throw error;
      throw new Error(`${what} was not confirmed; run the command again: ${error.message}`, { cause: error });
    });
  }

  /** Polls an accepted change. Resolves with the reason why it is not complete, if any. */
  follow(check: () => Promise<string | undefined>, outlook: string): Promise<string | undefined> {
    return this.retry(check, Infinity).catch((error: unknown) => {
      const what = error instanceof Unavailable ? "timed out" : "cannot read the state";
      return `${what}; ${outlook}: ${messageOf(error)}`;
    });
  }

  /** Repeats `attempt` while it throws {@link Unavailable}. Throws the last such error when the time is up. */
  async retry<Result>(attempt: () => Promise<Result>, limitMs = retryMs): Promise<Result> {
    const endMs = performance.now() + limitMs;
    let last: Unavailable | undefined;
    do {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        // An attempt that the time limit has interrupted says less than the one before it.
        if (this.#isOver) throw last ?? error;
        last = error;
        this.progress(`waiting: ${error.message}`);
      }
      await Bun.sleep(pollMs);
    } while (!this.#isOver && performance.now() < endMs);
    throw last;
  }
}
