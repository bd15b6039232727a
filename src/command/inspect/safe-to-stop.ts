/** `keelson status --safe-to-stop NAME`. */
import type { RestUnreachable } from "../../client/rest-client";
import type { SafeToStopJson } from "../../rest/operations/safe-to-stop";
import { exitCodes } from "./conventions";
import { groupedByCause, refusalOf, type Remote } from "./remote";

/** If no member has answered, there is nothing but the reason. */
type StopAnswer = Pick<SafeToStopJson, "name" | "safe" | "answer" | "message">;

export const stopExitCodes = {
  safe: exitCodes.ok,
  unsafe: exitCodes.attention,
  unknown: exitCodes.down,
} as const;

/** Asks all endpoints. One objection decides; a member that is down or isolated does not prevent an answer. */
export async function askSafeToStop(remote: Remote, name: string): Promise<StopAnswer> {
  const results = await Promise.all(remote.options.endpoints.map((endpoint) => ask(remote, endpoint, name)));
  const answers = results.filter((result) => typeof result !== "string");
  const unknown = (reason: string): StopAnswer => ({
    name,
    safe: false,
    answer: "unknown",
    message: `Cannot determine whether it is safe to stop ${name}: ${reason}`,
  });
  if (new Set(answers.map(({ clusterId }) => clusterId)).size > 1)
    return unknown("the endpoints belong to different clusters.");
  const first = (wanted: StopAnswer["answer"]) => answers.find(({ answer }) => answer === wanted);
  return (
    first("unsafe") ??
    first("safe") ??
    first("unknown") ??
    unknown(groupedByCause(results.filter((result) => typeof result === "string")).join("; "))
  );
}

/** Resolves with the answer, or with the reason why there is none. */
async function ask(remote: Remote, endpoint: string, name: string): Promise<SafeToStopJson | string> {
  const path = `/members/${encodeURIComponent(name)}/safe-to-stop` as const;
  try {
    const response = await remote.request(remote.clientOf(endpoint), "GET", path);
    const { status, body } = response;
    const isAnswer = status === 200 && body !== undefined && Object.hasOwn(stopExitCodes, body.answer);
    return isAnswer ? body : `${endpoint}: ${refusalOf(response)}`;
  } catch (error) {
    return `${endpoint}: ${(error as RestUnreachable).reason}`;
  }
}
