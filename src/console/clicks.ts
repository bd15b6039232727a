/** The changes that each session has made, as shell commands. Each member keeps its own in memory. */
import { Type } from "@sinclair/typebox";
import { StoreError } from "../base/errors";
import { formatTime } from "../base/text/time";
import { plural } from "../base/text/format";
import { remember } from "../service/auth/remember";
import { json, peerMethod, type Relay } from "../service/relay";
import { leaseRenamer } from "./lease-steps";

const sessionsMax = 64;
const stepsMax = 500;
/** The size limit for all recorded commands of one session. */
const charactersMax = 256 * 1024;

const head = `#!/usr/bin/env bash
# Changes made in the Keelson console. Review this script before running it.
# In secure mode, export KEELSON_SECRET_FILE. Otherwise, and for curl, the script takes its login from ETCDCTL_USER and
# ETCDCTL_PASSWORD, and its TLS files from ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.
set -euo pipefail`;

/**
 * A curl wrapper that honours the ETCDCTL_* variables and fails on HTTP errors. The login goes through a pipe, because
 * other users can read a process's arguments.
 */
const curlFunction = `curl() {
  local login=\${ETCDCTL_USER:+$ETCDCTL_USER\${ETCDCTL_PASSWORD:+:$ETCDCTL_PASSWORD}}
  command curl -fsS --config <(printf %s "$login" | sed 's/[\\"]/\\\\&/g; s/.*/user = "&"/') \\
    \${ETCDCTL_CACERT:+--cacert "$ETCDCTL_CACERT"} \${ETCDCTL_CERT:+--cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY"} "$@"
}`;

export interface Step {
  readonly atMs: number;
  /** The message that the console showed after the action, such as "Role readers added". */
  readonly text: string;
  /** The equivalent shell command. Undefined if there is none, or if it is too long to keep. */
  readonly command?: string | undefined;
}

/** The changes made in one console session, recorded so that they can be exported as a shell script. */
export class Clicks {
  steps: Step[] = [];
  /** Number of old steps that were dropped to stay within the limits. */
  dropped = 0;
  /** The names of the members that did not say which changes were made through them. */
  readonly unreachable: string[] = [];

  add(step: Step): void {
    const sizeOf = ({ command = "" }: Step): number => command.length;
    this.steps.push(sizeOf(step) > charactersMax / 2 ? { ...step, command: undefined } : step);
    let characters = this.steps.reduce((sum, one) => sum + sizeOf(one), 0);
    while (this.steps.length > stepsMax || characters > charactersMax) {
      characters -= sizeOf(this.steps.shift()!);
      this.dropped++;
    }
  }

  /** Says that changes may be missing. Undefined if all members have responded. */
  get warning(): string | undefined {
    if (this.unreachable.length === 0) return undefined;
    return `The history may be incomplete: no response from ${this.unreachable.join(", ")}.`;
  }

  /**
   * Renders the steps as a bash script. If a step cannot be replayed, the script exits there, because later steps may
   * depend on that step.
   */
  script(): string {
    const stop = (why: string): string => `echo '${why}' >&2; exit 1`;
    const parts = [head];
    if (this.steps.some(({ command }) => command?.includes("curl "))) parts.push(curlFunction);
    if (this.warning !== undefined) parts.push(comment(this.warning));
    if (this.dropped > 0)
      parts.push(
        stop(
          `The history is too long: the first ${plural(this.dropped, "step was", "steps were")} discarded.`,
        ),
      );
    const withNewLeases = leaseRenamer();
    for (const { atMs, text, command } of this.steps) {
      const title = comment(`${formatTime(atMs)} ${text}`);
      const obstacle = obstacleTo(command);
      parts.push(
        [title, obstacle && stop(obstacle), command && withNewLeases(command)].filter(Boolean).join("\n"),
      );
    }
    return `${parts.join("\n\n")}\n`;
  }
}

/** Why a step cannot be replayed. Decided from the command text, which is all that members record and exchange. */
function obstacleTo(command = ""): string | undefined {
  if (/^(?:#.*)?$/.test(command)) return "This step has no CLI equivalent. Perform it in the console.";
  const unquoted = command.replace(/\\.|\$'(?:\\.|[^'\\])*'|'[^']*'/g, "");
  return /^keelson (?:.* --(?:at|rev|revision|to-revision)[ =]|space compact .* \d+$)/m.test(unquoted)
    ? "This step names a revision of the original cluster. Check the revision, then remove this line."
    : undefined;
}

/** Control characters are replaced: a newline in a key or name would end the shell comment. */
function comment(text: string): string {
  return `# ${text.replace(/\p{C}/gu, " ")}`;
}

const StepShape = Type.Object({
  atMs: Type.Number(),
  text: Type.String(),
  command: Type.Optional(Type.Union([Type.String(), Type.Undefined()])),
});
export const clicksMethod = peerMethod(
  "console-history",
  json(Type.Object({ sessionId: Type.String(), clears: Type.Boolean() })),
  json(Type.Object({ steps: Type.Array(StepShape), dropped: Type.Number() })),
  1_000,
);

export class ClicksBySession {
  readonly #kept = new Map<string, Clicks>();

  constructor(private readonly relay: Relay) {
    relay.answer(clicksMethod, ({ sessionId, clears }) => this.#own(sessionId, clears));
  }

  add(sessionId: string, step: Step): void {
    const clicks = this.#kept.get(sessionId) ?? new Clicks();
    clicks.add(step);
    remember(this.#kept, sessionsMax, sessionId, clicks);
  }

  /** Merges the steps of all members by time. With `clears`, the members forget them. */
  async collect(sessionId: string, clears = false): Promise<Clicks> {
    const all = new Clicks();
    const parts = [this.#own(sessionId, clears)];
    const ask = this.relay.others().map(async (other) => {
      try {
        parts.push(await this.relay.ask(other, clicksMethod, { sessionId, clears }));
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        all.unreachable.push(other.name);
      }
    });
    await Promise.all(ask);
    for (const step of parts.flatMap(({ steps }) => steps).sort((a, b) => a.atMs - b.atMs)) all.add(step);
    for (const { dropped } of parts) all.dropped += dropped;
    return all;
  }

  /** Passes the steps of a session to the one that replaces it. */
  async move(fromId: string, toId: string): Promise<void> {
    const clicks = await this.collect(fromId, true);
    clicks.unreachable.length = 0;
    remember(this.#kept, sessionsMax, toId, clicks);
  }

  #own(sessionId: string, clears: boolean): Pick<Clicks, "steps" | "dropped"> {
    const { steps, dropped } = this.#kept.get(sessionId) ?? new Clicks();
    if (clears) this.#kept.delete(sessionId);
    return { steps, dropped };
  }
}
