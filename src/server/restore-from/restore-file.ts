/** `--restore-from-file`. Kubernetes does not replace pods that wait, but it updates their mounted files. */
import { readFileSync, statSync } from "node:fs";
import type { RestoreSource } from "../../destination/options";
import { messageOf } from "../../base/errors";
import { parseRestoreFile } from "../../config/restore-settings";
import type { Clock } from "../../base/ports";
import type { RestoreHook } from "../../bootstrap/managed/io";

const rereadMs = 1_000;
const fileBytesMax = 4_096;

export class RestoreFile {
  #readAtMs = -Infinity;
  #content: RestoreSource | string | undefined;
  #hook: RestoreHook | undefined;

  constructor(
    private readonly path: string,
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly hookFor: (source: RestoreSource) => RestoreHook,
  ) {}

  /** Undefined while the file is empty. */
  get hook(): RestoreHook | undefined {
    const nowMs = this.clock.monotonicMs();
    if (nowMs < this.#readAtMs + rereadMs) return this.#hook;
    this.#readAtMs = nowMs;
    const content = this.#read();
    if (Bun.deepEquals(content, this.#content)) return this.#hook;
    this.#content = content;
    this.#hook = typeof content === "string" ? this.#failing(content) : content && this.hookFor(content);
    return this.#hook;
  }

  /** Returns the problem if the file cannot be used. */
  #read(): RestoreSource | string | undefined {
    try {
      const stats = statSync(this.path);
      if (!stats.isFile() || stats.size > fileBytesMax)
        return `it must be a file of at most ${fileBytesMax} bytes`;
      return parseRestoreFile(readFileSync(this.path, "utf8"));
    } catch (error) {
      return messageOf(error);
    }
  }

  /** A file that cannot be used may ask for a restore, so it must not lead to an empty cluster. */
  #failing(problem: string): RestoreHook {
    const fail = () => Promise.reject(new Error(problem));
    return { source: `--restore-from-file ${this.path}`, choose: fail, build: fail };
  }
}
