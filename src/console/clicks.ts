/** The changes that each session has made, as shell commands. They are only kept in memory. */
import { remember } from "../service/auth/remember";

const sessionsMax = 64;
const stepsMax = 500;
/** The size limit for all recorded commands of one session. */
const charactersMax = 256 * 1024;

const head = `#!/usr/bin/env bash
# Changes made in the Keelson console. Read them before you run this.
# To log in, set ETCDCTL_USER and ETCDCTL_PASSWORD; for TLS, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.
set -euo pipefail
command -v etcdctl > /dev/null || etcdctl() { keelson ctl "$@"; }`;

/** A curl wrapper that honours the ETCDCTL_* variables and fails on HTTP errors. */
const curlFunction = `curl() {
  command curl -fsS \${ETCDCTL_USER:+-u "$ETCDCTL_USER\${ETCDCTL_PASSWORD:+:$ETCDCTL_PASSWORD}"} \\
    \${ETCDCTL_CACERT:+--cacert "$ETCDCTL_CACERT"} \${ETCDCTL_CERT:+--cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY"} "$@"
}`;

export interface Step {
  readonly atMs: number;
  /** The message that the console showed after the action, such as "Role readers added". */
  readonly text: string;
  /** The equivalent shell command. Undefined if there is none, or if it is too long to keep. */
  readonly command: string | undefined;
}

/** The changes made in one console session, recorded so that they can be exported as a shell script. */
export class Clicks {
  steps: Step[] = [];
  /** Number of old steps that were dropped to stay within the limits. */
  dropped = 0;

  add(step: Step): void {
    const sizeOf = ({ command = "" }: Step): number => command.length;
    this.steps.push(sizeOf(step) > charactersMax / 2 ? { ...step, command: undefined } : step);
    let characters = this.steps.reduce((sum, one) => sum + sizeOf(one), 0);
    while (this.steps.length > stepsMax || characters > charactersMax) {
      characters -= sizeOf(this.steps.shift()!);
      this.dropped++;
    }
  }

  clear(): void {
    this.steps = [];
    this.dropped = 0;
  }

  /**
   * Renders the steps as a bash script. If a step has no command, the script exits there, because later steps may
   * depend on that step.
   */
  script(): string {
    const stop = (why: string): string => `echo '${why}' >&2; exit 1`;
    const parts = [head];
    if (this.steps.some(({ command }) => command?.includes("curl "))) parts.push(curlFunction);
    if (this.dropped > 0) parts.push(stop(`The first ${this.dropped} steps were not kept.`));
    for (const { atMs, text, command } of this.steps) {
      // Control characters are replaced: a newline in a key or name would end the shell comment.
      const comment = `# ${new Date(atMs).toISOString().slice(0, 19)}Z ${text.replace(/\p{C}/gu, " ")}`;
      parts.push(`${comment}\n${command ?? stop("This step has no command: do it in the console.")}`);
    }
    return `${parts.join("\n\n")}\n`;
  }
}

export class ClicksBySession {
  readonly #kept = new Map<string, Clicks>();

  of(sessionId: string): Clicks {
    return this.#kept.get(sessionId) ?? new Clicks();
  }

  keep(sessionId: string, clicks: Clicks): void {
    remember(this.#kept, sessionsMax, sessionId, clicks);
  }

  forget(sessionId: string): void {
    this.#kept.delete(sessionId);
  }
}
