/** The usual results of an action. */
import type { Command } from "./components/values";
import type { Outcome } from "./page";

/** Opens the page `to`, which shows `text` as a notice. A `warning` is appended, and changes the notice's tone. */
export function succeeded(
  to: string,
  text: string,
  command: Pick<Command, "text">,
  warning?: string,
): Extract<Outcome, { kind: "done" }> {
  return {
    kind: "done",
    to,
    notice: warning === undefined ? { tone: "ok", text } : { tone: "warn", text: `${text}. ${warning}` },
    command: command.text,
  };
}

/** Opens the page `to` without a notice, because that page shows the progress of the job. */
export function jobStarted(to: string, command: Command): Outcome {
  return { kind: "done", to, command: command.text };
}
