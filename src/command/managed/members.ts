/** The commands `keelson managed add`, `remove` and `replace`, which change one member by name. */
import { isatty } from "node:tty";
import { plural } from "../../base/text/format";
import { printableJson } from "../../base/text/printable-json";
import { boolean } from "../../config/flag-types";
import type { NamedChange } from "../../member/managed/protocol";
import type { ChangeJson, ManagedJson } from "../../rest/operations/managed";
import { command } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import { flag, type ValuesOf } from "../framework/flag";
import { printLines } from "../framework/output";
import { safe } from "../inspect/screen";
import { Unavailable } from "./client";
import { exitCodes, Session, sessionFlags, timeoutFlag } from "./session";

const flags = {
  "dry-run": flag(boolean, "show the plan without making changes"),
  timeout: timeoutFlag("5m"),
  ...sessionFlags,
};
const joinFlags = {
  wait: flag(boolean, "wait until the change is complete", { conflicts: ["dry-run"] }),
  ...flags,
};
const exitText =
  "Exit code: 0 success, 1 failure, 2 invalid usage, 3 the change is accepted but not complete.";

export const memberCommands = {
  add: command({
    summary: "add a member, and print how to start it",
    usage: "<name>",
    details: `The name is the machine's host name without its domain. To cancel, remove the member. ${exitText}`,
    examples: ["% db-4 --wait"],
    flags: joinFlags,
    run: ({ flags: given, arguments: [add], say }) => run({ add }, given, say),
  }),
  remove: command({
    summary: "remove a member, and keep it out until it is added again",
    usage: "<name>",
    details: `Lowers the intended size, and returns once the member is safe to stop. Prompts for confirmation only on a terminal. ${exitText}`,
    examples: ["% db-2 --dry-run", "% db-2"],
    flags: { yes: confirmFlags.yes, ...flags },
    async run({ flags: given, arguments: [remove], say }) {
      const asks = !given.yes && !given.dryRun && isatty(0) && isatty(2);
      const shown = asks ? await confirmRemoval({ remove }, given, say) : [];
      await run({ remove }, { ...given, wait: true }, (line) => shown.includes(line) || say(line));
    },
  }),
  replace: command({
    summary: "replace a member, and print how to start the new one",
    usage: "<name> <new-name>",
    details:
      "An unreachable member is removed immediately, and a running one after its replacement is promoted. " +
      `If both names are the same, nothing changes until the member starts without data. ${exitText}`,
    examples: ["% db-2 db-4 --wait"],
    flags: joinFlags,
    run: ({ flags: given, arguments: [remove, add], say }) => run({ add, remove }, given, say),
  }),
};

/** Has its own session, so that the wait for an answer does not use up `--timeout`. Returns the printed warnings. */
async function confirmRemoval(
  change: NamedChange,
  given: ValuesOf<typeof flags>,
  say: (line: string) => void,
): Promise<string[]> {
  using session = await Session.open(given, given.timeout, say);
  const plan = await request(session, change, true);
  const warnings = warningLines(plan);
  for (const line of warnings) say(line);
  await confirm({}, safe(`${planText(change, plan)} Continue?`));
  return warnings;
}

const warningLines = ({ warnings }: ChangeJson): string[] => warnings.map((text) => safe(`warning: ${text}`));

async function run(
  change: NamedChange,
  given: ValuesOf<typeof joinFlags>,
  say: (line: string) => void,
): Promise<void> {
  const { dryRun = false, wait = false } = given;
  using session = await Session.open(given, given.timeout, say);
  const print = (lines: string[]) => given.writeOut !== "json" && printLines(lines.map(safe));
  const plan = await request(session, change, dryRun);
  for (const line of warningLines(plan)) say(line);
  print([planText(change, plan), ...taskLines(plan.start)]);
  const waits = wait && !dryRun;
  const pending = waits ? await awaitChange(session, change) : undefined;
  const complete = waits && pending === undefined;
  // The plan has no last steps until the new member has joined.
  const isOutdated = complete && plan.finish.length === 0 && change.add !== change.remove;
  const { finish } = isOutdated ? await request(session, change, true) : plan;
  if (given.writeOut === "json") printLines([printableJson({ ...plan, finish, complete })]);
  if (pending !== undefined) throw new Failure(exitCodes.pending, pending);
  if (complete) print([resultText(change), ...taskLines(finish)]);
}

async function request(
  session: Session,
  { add, remove }: NamedChange,
  isDryRun: boolean,
): Promise<ChangeJson> {
  const replaces = add === undefined || remove === undefined ? "" : `&replaces=${encodeURIComponent(remove)}`;
  const path =
    `/managed/members/${encodeURIComponent((add ?? remove)!)}?dryRun=${isDryRun}${replaces}` as const;
  const send = () => session.client.change(add === undefined ? "DELETE" : "PUT", path);
  return session.submit(send, "the change", isDryRun);
}

/** Resolves with undefined when the change is complete, or else with the reason why it is not. */
async function awaitChange(session: Session, change: NamedChange): Promise<string | undefined> {
  const sequence = session.client.last!.steps[0]?.sequence ?? 0;
  const check = async (): Promise<string | undefined> => {
    const state = await session.client.read();
    const steps = state.steps.filter((step) => step.sequence > sequence).toReversed();
    for (const { summary, reason } of steps) session.progress(`${summary}: ${reason}`);
    if (state.stale) throw new Unavailable("this member cannot reach a leader");
    if (isComplete(change, { ...state, steps })) return undefined;
    if (state.paused) return "managed mode is paused; the change continues after `keelson managed resume`";
    if (
      change.add !== change.remove &&
      !state.shrinking &&
      !state.expected?.some(({ name }) => name === change.add)
    )
      return "another request has canceled the change";
    const messages = state.waiting.filter(({ reason }) => reason !== "removed").map(({ message }) => message);
    throw new Unavailable(messages.join(" ") || `the cluster has ${plural(state.voters, "voting member")}`);
  };
  return session.follow(check, "the change continues in the cluster");
}

function isComplete({ add, remove }: NamedChange, { members, steps }: ManagedJson): boolean {
  if (add === remove) return steps.some(({ kind, member }) => kind === "promoted" && member === add);
  const isAdded = add === undefined || members.some(({ name, state }) => name === add && state === "voter");
  return isAdded && !members.some(({ name }) => name === remove);
}

function planText(
  { add, remove }: NamedChange,
  { dryRun, voters, quorum, down, paused }: ChangeJson,
): string {
  const what =
    add === undefined
      ? `remove ${remove}`
      : remove === undefined
        ? `add ${add}`
        : `replace ${remove} with ${add}`;
  return [
    `${dryRun ? "Would" : "Accepted. The cluster will"} ${what}. Afterward: ${plural(voters, "voting member")}, quorum ${quorum}.`,
    ...(down.length > 0 ? [`Unreachable: ${down.join(", ")}.`] : []),
    ...(paused ? ["Managed mode is paused."] : []),
  ].join(" ");
}

function resultText({ add, remove }: NamedChange): string {
  const added = add === undefined ? "" : `${add} is a voting member. `;
  return (
    added + (remove === undefined || remove === add ? "" : `Removed and safe to stop: ${remove}.`)
  ).trim();
}

function taskLines(tasks: ChangeJson["start"]): string[] {
  return tasks.flatMap((task) => [
    task.text,
    ...(task.command?.split("\n") ?? []).map((line) => `  ${line}`),
  ]);
}
