/** @jsxImportSource #console */
/** The page for a restore preview or job that has expired, or was lost in a restart. */
import type { Restored } from "../../../service/restore/restores";
import { NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import type { Html } from "../../html";
import type { Page, PageContent, PageRequest } from "../../page";
import { JobFacts } from "../job";
import { base64Url, prefixOf } from "../keys/list-url";
import { home, sourceHref } from "./common";
import { StepButtons } from "./flow";
import { type Opening, openingActions, OpeningForm } from "./opening";
import { UndoForm } from "./previous-state";
import { Replaced } from "./replaced";

/** `next` leads to a preview, which shows what is left to do. */
export function lostContent(request: PageRequest, title: string, cause: string, next: Html): PageContent {
  return {
    title,
    status: 404,
    body: (
      <div class="restore stack">
        <p class="lead">{cause}</p>
        {request.query.has("job") && <JobOutcome request={request} />}
        {next}
      </div>
    ),
  };
}

function JobOutcome({ request }: { readonly request: PageRequest }): Html {
  const job = request.services.jobs.get(request.query.text("job") ?? "");
  if (job === undefined)
    return (
      <NoticeBox tone="warn" title="The result of the job is not available">
        <p>It may have finished, or stopped partway. The preview shows what is left to restore.</p>
      </NoticeBox>
    );
  if (job.kind !== "restore" || job.state !== "done") return <JobFacts job={job} />;
  return (
    <>
      <Replaced request={request} of={job.result as Restored} />
      <UndoForm request={request} />
    </>
  );
}

function StartAgain({ request }: { readonly request: PageRequest }): Html {
  const opening: Opening = Object.fromEntries(new URLSearchParams(request.query.text("open")));
  const prefix = prefixOf(request.query);
  const isUpload = opening.source === "file";
  if (!openingActions.has(opening.source ?? ""))
    return (
      <StepButtons back={home.href}>
        <LinkButton href={sourceHref(prefix, isUpload ? "file" : undefined)} kind="primary">
          {isUpload ? "Upload the file again" : "Start again"}
        </LinkButton>
      </StepButtons>
    );
  return (
    <OpeningForm
      request={request}
      of={{ ...opening, ...(prefix.length > 0 && { prefix64: base64Url(prefix) }) }}
    >
      <StepButtons back={home.href}>
        <Button kind="primary">Open the preview again</Button>
      </StepButtons>
    </OpeningForm>
  );
}

export function orStartAgain(page: Page): Page {
  return {
    ...page,
    render(request) {
      if (request.services.previews.list().some(({ id }) => id === request.path["id"]))
        return page.render(request);
      return lostContent(
        request,
        "The preview is no longer open",
        "It has been idle for 30 minutes, was closed or replaced by newer ones, or its member has restarted.",
        <StartAgain request={request} />,
      );
    },
  };
}
