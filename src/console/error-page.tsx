/** @jsxImportSource #console */
/** The error page. It says what failed, when, whether anything was changed, and what to do. */
import { type Problem, type ProblemKind, problemKinds } from "../api/http/problem";
import { NoticeBox } from "./components/boxes";
import { LinkButton } from "./components/button";
import { ProseParagraph } from "./components/prose";
import { Commands, ExactTime, Fact, Facts } from "./components/values";
import type { PageContent, PageRequest } from "./page";

/** The console shows this advice for these problems, instead of the advice that the REST API gives. */
const fixesHere: Partial<Record<ProblemKind, string>> = {
  "no-space":
    "See the Overview page for recovery steps. Writes resume automatically when space is available.",
  corrupt:
    "Either a member's data is inconsistent, or a migration has frozen the cluster. See the Overview page for the cause and the fix.",
};

const tokenCommands = [
  { tool: "shell", text: "(umask 077; head -c 24 /dev/urandom | base64 > token)" },
  { tool: "keelson", text: "keelson --admin-token-file token" },
];

export function errorPage(problem: Problem, request: PageRequest, posted: boolean): PageContent {
  const { title, fix } = problemKinds[problem.kind];
  const { requestId, nowMs } = request;
  const back = pageBefore(request);
  const lacksToken = problem.kind === "forbidden" && problem.details.fix === undefined;
  return {
    title: problem.kind === "not-found" ? "Not found" : title,
    status: problem.status,
    body: (
      <>
        <div id="problem">
          <NoticeBox tone={problem.status >= 500 ? "bad" : "warn"} title={problem.message} role="alert">
            {posted && (
              <p>
                {problem.definite
                  ? "Nothing was changed."
                  : "The change may have been applied. Check the current state before you retry."}
              </p>
            )}
            <ProseParagraph text={problem.ownFix ?? fixesHere[problem.kind] ?? fix} />
          </NoticeBox>
        </div>
        {lacksToken && (
          <Commands
            title="On the member's machine, create a token file and restart with --admin-token-file"
            of={tokenCommands}
          />
        )}
        <Facts class="list narrow-page">
          <Fact label="Time">
            <ExactTime atMs={nowMs} nowMs={nowMs} />
          </Fact>
          <Fact label="Request ID">
            <code>{requestId}</code>
          </Fact>
          {problem.details.cause !== undefined && problem.details.cause.message !== problem.message && (
            <Fact label="etcd error">
              <code>{problem.details.cause.message}</code>
            </Fact>
          )}
        </Facts>
        {!lacksToken && (
          <p class="decide actions">
            {back !== undefined && (
              <a class="button primary" href={back} data-back={problem.kind !== "forbidden"}>
                {posted ? "Back to the form" : "Go back"}
              </a>
            )}
            {problem.kind === "permission-denied" && (
              <LinkButton href="/ui/account">View my permissions</LinkButton>
            )}
            <LinkButton href="/ui/">Go to Overview</LinkButton>
          </p>
        )}
      </>
    ),
  };
}

/** Returns the URL of the console page that the user came from (the Referer), if the user may open it with a GET. */
function pageBefore(request: PageRequest): string | undefined {
  const url = URL.parse(request.header("referer") ?? "");
  if (url === null || url.host !== request.header("host") || !url.pathname.startsWith("/ui/"))
    return undefined;
  return request.mayOpen(url.pathname + url.search) ? url.pathname + url.search : undefined;
}
