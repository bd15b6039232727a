/** Sends a setup to the first member that can apply it. */
import type { Login } from "../../client/grpc-client";
import { joinSentences } from "../../base/text/sentences";
import { RestClient, type RestResponse, RestUnreachable } from "../../client/rest-client";
import { inPlace } from "../../config/bad-usage";
import type { ApplyJson } from "../../rest/operations/apply";
import type { Setup } from "../../service/setup/setup";
import { basicAuthorization, readConnection, variableOf } from "../connection-flags";
import { Failure } from "../framework/failure";
import type { ValuesOf } from "../framework/flag";
import { type remoteFlags, timerDuration } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { loginAdviceOf } from "../login-advice";
import { requestOperation } from "../rest-operations";

const timeoutBaseMs = 30_000;
/** The member compares and hashes the passwords one after another. */
const timeoutPerUserMs = 1_000;
const usersWithoutNoticeMax = 20;
const unknownOutcome = "The changes may have been applied; it is safe to run the command again.";

interface ApplyRequest {
  readonly setup: Setup;
  readonly dryRun: boolean;
  readonly prune: boolean;
}

export async function sendSetup(
  request: ApplyRequest,
  flags: ValuesOf<typeof remoteFlags>,
  environment: Readonly<Record<string, string | undefined>>,
  say: (line: string) => void,
): Promise<ApplyJson> {
  const { users = [] } = request.setup;
  const { endpoints, tls, login, token } = await readConnection(flags, environment, say);
  const variable = variableOf("command-timeout", environment);
  const timeoutMs =
    flags.commandTimeout ??
    (variable
      ? inPlace(variable.shownAs, () => timerDuration.parse(variable.text))
      : timeoutBaseMs + timeoutPerUserMs * users.length);
  const fallback = token === undefined ? loginFromFile(request.setup, login) : undefined;
  const post = (endpoint: string, authorization: string | undefined) =>
    requestOperation(
      new RestClient(endpoint, { authorization, tls, timeoutMs, redirect: "manual" }),
      "POST",
      "/apply",
      request,
    );
  if (users.length > usersWithoutNoticeMax) say(`checking the passwords of ${users.length} users`);

  const failures: string[] = [];
  for (const endpoint of endpoints) {
    try {
      let response = await post(
        endpoint,
        token === undefined ? basicAuthorization(login) : `Bearer ${token()}`,
      );
      if (response.status === 401 && fallback !== undefined) {
        say(safe(`logging in as ${fallback.name} with the password from the file`));
        response = await post(endpoint, basicAuthorization(fallback));
      }
      if (Array.isArray(response.body?.changes)) {
        for (const failure of failures) say(failure);
        return response.body;
      }
      failures.push(safe(`${endpoint}: ${refusalOf(response, request)}`));
      // Other members would refuse it too, and each wrong password counts towards the login throttle.
      if (response.status < 500 && response.status !== 404) break;
    } catch (error) {
      if (!(error instanceof RestUnreachable)) throw error;
      const reason = error.wasAborted ? "no response within --command-timeout" : error.reason;
      const wasNotSent = request.dryRun || !error.mayHaveArrived;
      failures.push(`${endpoint}: ${reason}${wasNotSent ? "" : `. ${unknownOutcome}`}`);
    }
  }
  throw new Failure(1, failures.join("; "));
}

/** A run that enables authentication or changes its own user's password would otherwise lock the same command out. */
function loginFromFile({ users = [] }: Setup, given: Login | undefined): Login | undefined {
  const name = given?.name ?? "root";
  const password = users.find((user) => user.name === name)?.password;
  return password === undefined || password === given?.password ? undefined : { name, password };
}

function refusalOf({ status, text, problem }: RestResponse<unknown>, { dryRun }: ApplyRequest): string {
  const { detail, fix, outcome } = problem ?? {};
  if (text.startsWith("Client sent an HTTP request to an HTTPS"))
    return "the server requires TLS; pass --cluster-secret-file, --certs-dir or --cacert";
  if (status === 404 || typeof detail !== "string")
    return `HTTP ${status}: this endpoint does not serve the REST API of Keelson 0.3.0 or later`;
  const loginAdvice = loginAdviceOf({ status, problem });
  if (loginAdvice !== undefined) return joinSentences(detail, loginAdvice);
  if (outcome === "unknown" && !dryRun) return joinSentences(detail, unknownOutcome);
  return status === 400 || typeof fix !== "string" ? detail : joinSentences(detail, fix);
}
