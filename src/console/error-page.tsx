/** @jsxImportSource #console */
/** The error page. It says what failed, when, whether anything was changed, and what to do. */
import { type Problem, problemKinds } from "../api/http/problem";
import { ProblemBox, reasonOf } from "./advice";
import { LinkButton } from "./components/button";
import { Commands, ExactTime, Fact, Facts } from "./components/values";
import { type Section, sectionHref, sections } from "./navigation";
import type { PageContent, PageRequest } from "./page";
import { findAction, findPage, pageBefore } from "./routes";
import { consolePath } from "./visit";

const tokenCommands = [
  { tool: "shell", text: "(umask 077; head -c 24 /dev/urandom | base64 > token)" },
  { tool: "keelson", text: "keelson --admin-token-file token" },
];

function sectionAt({ target }: PageRequest): Section {
  const path = target.slice(consolePath.length).split("?")[0]!;
  return (findPage(path) ?? findAction(path))?.route.section ?? "overview";
}

/** `refused` is the error of a rejected form. It is set if the page that contains the form also failed to render. */
export function errorPage(
  problem: Problem,
  request: PageRequest,
  posted: boolean,
  refused?: Problem,
): PageContent {
  const { title } = problemKinds[problem.kind];
  const { requestId, nowMs } = request;
  const before = pageBefore(request);
  // After a rejected form, the Referer is this same failing page, so a Back link would not help.
  const back = before !== undefined && refused === undefined && request.mayOpen(before) ? before : undefined;
  const section = sectionAt(request);
  const lacksToken = problem.kind === "forbidden" && problem.details.fix === undefined;
  return {
    title: problem.kind === "not-found" ? "Not found" : title,
    status: problem.status,
    body: (
      <>
        <div id="problem">
          {refused !== undefined && <ProblemBox of={refused} posted />}
          {refused?.message !== problem.message && <ProblemBox of={problem} posted={posted} />}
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
          {problem.details.cause !== undefined && problem.details.cause.message !== reasonOf(problem) && (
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
            {section !== "overview" && (
              <LinkButton href={sectionHref(section)}>{`Go to ${sections[section].text}`}</LinkButton>
            )}
            <LinkButton href="/ui/">Go to Overview</LinkButton>
          </p>
        )}
      </>
    ),
  };
}
