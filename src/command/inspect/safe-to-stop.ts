/** `keelson status --safe-to-stop NAME`. */
import type { SafeToStopJson } from "../../rest/operations/safe-to-stop";
import { askEach, summaryOf } from "../rest-request";
import { exitCodes } from "./conventions";
import type { Remote } from "./remote";

/** If no member has answered, there is nothing but the reason. */
type StopAnswer = Pick<SafeToStopJson, "name" | "safe" | "answer" | "message">;

export const stopExitCodes = {
  safe: exitCodes.ok,
  unsafe: exitCodes.attention,
  unknown: exitCodes.down,
} as const;

/** Asks all endpoints. One objection decides; a member that is down or isolated does not prevent an answer. */
export async function askSafeToStop(remote: Remote, name: string): Promise<StopAnswer> {
  const path = `/members/${encodeURIComponent(name)}/safe-to-stop` as const;
  const { served, failures } = await askEach(remote, path, { requiredField: "answer" });
  const answers = served.map(({ body }) => body!);
  const unknown = (reason: string): StopAnswer => ({
    name,
    safe: false,
    answer: "unknown",
    message: `Cannot determine whether it is safe to stop ${name}: ${reason}`,
  });
  if (new Set(answers.map(({ clusterId }) => clusterId)).size > 1)
    return unknown("the endpoints belong to different clusters.");
  const first = (wanted: StopAnswer["answer"]) => answers.find(({ answer }) => answer === wanted);
  return first("unsafe") ?? first("safe") ?? first("unknown") ?? unknown(summaryOf(failures));
}
