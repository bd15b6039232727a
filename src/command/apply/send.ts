/** Sends a setup to the first member that can apply it. */
import type { Login } from "../../client/grpc-client";
import type { ApplyJson } from "../../rest/operations/apply";
import type { Setup } from "../../service/setup/setup";
import { basicAuthorization } from "../connection-flags";
import type { ValuesOf } from "../framework/flag";
import { Remote, type remoteFlags } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { RequestFailed, sendRequest } from "../rest-request";

const timeoutBaseMs = 30_000;
/** The member compares and hashes the passwords one after another. */
const timeoutPerUserMs = 1_000;
const usersWithoutNoticeMax = 20;

interface ApplyRequest {
  readonly setup: Setup;
  readonly dryRun: boolean;
  readonly prune: boolean;
}

export async function sendSetup(
  request: ApplyRequest,
  flags: ValuesOf<typeof remoteFlags>,
  say: (line: string) => void,
): Promise<ApplyJson> {
  const { users = [] } = request.setup;
  const remote = await Remote.of(flags, timeoutBaseMs + timeoutPerUserMs * users.length);
  const { token, login } = remote.options;
  const fallback = token === undefined ? loginFromFile(request.setup, login) : undefined;
  const post = (headers: Record<string, string>) =>
    sendRequest(remote, {
      method: "POST",
      path: "/apply",
      body: request,
      headers,
      requiredField: "changes",
      isReadOnly: request.dryRun,
      isRepeatable: true,
      showsFix: true,
    });
  if (users.length > usersWithoutNoticeMax) say(`checking the passwords of ${users.length} users`);
  const { body, skipped } = await post({}).catch((error: unknown) => {
    if (!(error instanceof RequestFailed) || error.status !== 401 || fallback === undefined) throw error;
    if (error.mayHaveApplied) say(error.message);
    say(safe(`logging in as ${fallback.name} with the password from the file`));
    return post({ authorization: basicAuthorization(fallback)! });
  });
  // Report the failed attempts: one of them may have applied changes, which this result then omits.
  if (skipped !== "") say(skipped);
  return body!;
}

/** A run that enables authentication or changes its own user's password would otherwise lock the same command out. */
function loginFromFile({ users = [] }: Setup, given: Login | undefined): Login | undefined {
  const name = given?.name ?? "root";
  const password = users.find((user) => user.name === name)?.password;
  return password === undefined || password === given?.password ? undefined : { name, password };
}
