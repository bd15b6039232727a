/** What a command advises when the REST API has refused its login. */
import { commandFixOf, loginRefusals } from "../base/domain/login-refusal";
import { refusals } from "../base/errors";
import type { RestResponse } from "../client/rest-client";

/** Undefined unless the response refuses a login. */
export function loginAdviceOf({
  status,
  problem,
}: Pick<RestResponse<unknown>, "status" | "problem">): string | undefined {
  const advice = commandFixOf(problem?.reason);
  if (advice !== undefined) return advice;
  // No credentials help here, only another listener or a change on the member.
  if (problem?.type === "urn:keelson:problem:forbidden" && typeof problem.fix === "string")
    return problem.fix;
  // Releases up to 0.7.0 give no reason.
  const isWrongPassword = problem?.etcd?.message === refusals.authFailed.text;
  return status === 401 && !isWrongPassword ? loginRefusals["no-credentials"].commandFix : undefined;
}
