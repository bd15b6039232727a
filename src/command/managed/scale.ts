/** The command `keelson scale`, which sets the intended size of a managed cluster. */
import { messageOf } from "../../base/errors";
import { plural } from "../../base/text/format";
import { inPlace } from "../../config/bad-usage";
import { boolean } from "../../config/flag-types";
import { clusterSizeMax } from "../../member/managed/protocol";
import type { ManagedJson, ScaleJson } from "../../rest/operations/managed";
import { command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { flag, wholeNumber } from "../framework/flag";
import { printLines } from "../framework/output";
import { safe } from "../inspect/screen";
import { Unavailable } from "./client";
import { conventions, exitCodes, Session, sessionFlags, timeoutFlag } from "./session";
import { printResult } from "../result";

/** With unchanged replicas, an unavailable cluster must not hold up the upgrade that may fix it. */
const unchangedTimeoutMs = 5_000;

export const scaleCommand = command({
  conventions,
  usage: "<size>",
  details:
    "When scaling down, the command removes the members whose names sort last, and returns once the " +
    "removals are committed. When scaling up, it prints the command that starts a new member, and " +
    "returns once the new size is committed. Exit code: 0 " +
    "success, 1 failure, 2 invalid usage, 3 the size is set but has not been reached yet.",
  examples: ["% 3", "% 5 --wait --timeout 10m", "% 1 --dry-run -w json"],
  flags: {
    wait: flag(boolean, "also wait until the new members are promoted"),
    "dry-run": flag(boolean, "show the plan without making changes", { conflicts: ["wait"] }),
    timeout: timeoutFlag("5m"),
    "current-replicas": flag(
      wholeNumber(0, 1_000),
      "current replica count, for deployment hooks; if no scaling is needed, errors are reported as warnings",
    ),
    ...sessionFlags,
  },
  async run({ flags, arguments: [typed], say }) {
    const size = inPlace("size", () => wholeNumber(1, clusterSizeMax).parse(typed));
    const { currentReplicas = Infinity, dryRun = false, wait = false } = flags;
    const isUnchanged = currentReplicas === size;
    const timeoutMs = Math.min(flags.timeout, isUnchanged && !wait ? unchangedTimeoutMs : Infinity);
    using session = await Session.open(flags, timeoutMs, say);
    const print = (plan: ScaleJson, state: ManagedJson, isReached: boolean): void =>
      printResult(
        flags,
        { ...plan, paused: state.paused, voters: state.voters, reached: isReached },
        safe(resultText(plan, state, isReached)),
      );
    try {
      const path = `/managed/size${dryRun ? "?dryRun=true" : ""}` as const;
      const send = () => session.client.change("PUT", path, { size });
      const plan = await session.submit(send, "the new size", dryRun);
      for (const warning of plan.warnings) say(safe(`warning: ${warning}`));
      const start = flags.writeOut === "json" ? [] : startLines(plan);
      // The wait ends only after these commands were run.
      if (wait) printLines(start);
      const pending = dryRun ? undefined : await awaitSize(session, plan, wait);
      const state = session.client.last!;
      print(plan, state, !dryRun && hasShrunk(state, size) && state.voters >= size);
      if (!wait) printLines(start);
      if (pending !== undefined) throw new Failure(exitCodes.pending, pending);
    } catch (error) {
      // Raising the replicas to the intended size is how a cluster gets its quorum back.
      const isRecovery = currentReplicas < size && session.client.last?.size === size;
      if (!isUnchanged && !isRecovery) throw error;
      say(safe(`warning: error ignored because no scaling is needed: ${messageOf(error)}`));
    }
    return exitCodes.ok;
  },
});

function startLines({ start }: ScaleJson): string[] {
  return start === undefined
    ? []
    : [...start.instructions, ...start.commands.map((text) => `  ${text}`)].map(safe);
}

function hasShrunk({ stale, size, shrinking }: ManagedJson, wanted: number): boolean {
  return !stale && size === wanted && !shrinking;
}

/** Resolves with undefined when the command's work is done, or else with the reason why it is not. */
async function awaitSize(
  session: Session,
  plan: ScaleJson,
  awaitsVoters: boolean,
): Promise<string | undefined> {
  const { client } = session;
  const { size, removes } = plan;
  const sequence = client.last!.steps[0]?.sequence ?? 0;
  if (removes.length > 0) session.progress(`scaling to ${size} removes ${removes.join(", ")}`);
  const check = async (): Promise<string | undefined> => {
    const state = await client.read();
    for (const step of state.steps.toReversed())
      if (step.sequence > sequence) session.progress(`${step.summary}: ${step.reason}`);
    if (hasShrunk(state, size) && (!awaitsVoters || state.voters >= size)) return undefined;
    if (!state.stale && state.size !== size) return `another request has changed the size to ${state.size}`;
    if (!state.stale && state.paused)
      return "managed mode is paused; the size takes effect after `keelson managed resume`";
    const messages = state.waiting.filter(({ reason }) => reason !== "removed").map(({ message }) => message);
    const progress = state.stale
      ? "this member cannot reach a leader"
      : `the cluster has ${plural(state.voters, "voting member")}`;
    throw new Unavailable(messages.join(" ") || progress);
  };
  return session.follow(check, "the size is set, and scaling continues in the cluster");
}

function resultText(
  plan: ScaleJson,
  { voters, paused, shrinking, size: seen }: ManagedJson,
  isReached: boolean,
): string {
  const { size, previousSize, removes, adds } = plan;
  const names = removes.join(", ");
  const toStart = adds === 0 ? "" : ` Start ${plural(adds, "more member")}.`;
  const held = paused ? " Managed mode is paused." : "";
  if (plan.dryRun)
    return `Would scale from ${previousSize} to ${size}${names && ` and remove ${names}`}.${toStart}${held}`;
  if (isReached)
    return `The cluster has ${plural(voters, "voting member")}.${names && ` Removed and safe to stop: ${names}.`}`;
  if (shrinking || seen !== size) return `Scaling to ${size} is not complete. Do not stop any member yet.`;
  return `The intended size is ${size}, and the cluster has ${plural(voters, "voting member")}.${toStart}${held}`;
}
