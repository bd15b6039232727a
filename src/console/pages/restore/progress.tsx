/** @jsxImportSource #console */
/** The progress of opening a snapshot, of copying from it, and of replacing the store with it. */
import type { JobView } from "../../../service/jobs";
import type { Copied } from "../../../service/restore/copy-back";
import { Problem } from "../../../transport/http/problem";
import { NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Form } from "../../components/form";
import { Live } from "../../components/live";
import { Bytes, Meter, Mono } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent } from "../../page";
import { plural, spanOf, written } from "../../../base/format";
import { parameter } from "../keys/list-url";
import { forRoot, home, prefixOf, previewHref, previewOf } from "./common";

const words: Readonly<
  Record<string, { readonly title: string; readonly failed: string; readonly next: string }>
> = {
  "open snapshot": {
    title: "Opening a snapshot",
    failed: "It was not opened. Nothing has changed",
    next: "Show what it holds",
  },
  "copy back": {
    title: "Copying keys back",
    failed: "It stopped. What was written stays; copy again for the rest",
    next: "Compare again",
  },
  restore: { title: "Replacing the store", failed: "The restore has failed", next: "Confirm it, or go back" },
};

export const progressPage: Page = {
  ...forRoot,
  path: "/restore/:id/progress",
  live: true,
  render(request): PageContent {
    const { services, query, nowMs } = request;
    const preview = previewOf(request);
    const job = services.jobs.get(query.text("job") ?? preview.job);
    const said = job && words[job.kind];
    if (job === undefined || said === undefined)
      throw new Problem("not-found", "There is no such job on this member.", {
        fix: "Begin again under Restore.",
      });
    const next =
      job.kind === "restore" ? home.href : previewHref(preview, "", parameter("prefix", prefixOf(request)));
    const isCopy = job.kind === "copy back";
    return {
      title: said.title,
      trail: [home],
      body: (
        <>
          <p class="lead">
            From <Mono text={preview.source} charactersMax={60} />
          </p>
          <Live id="job" as="div" still>
            <div class="job stack" data-state={job.state}>
              {job.state === "running" && <Running job={job} nowMs={nowMs} />}
              {job.state === "done" && (
                <>
                  {isCopy ? (
                    <CopyResult of={job.result as Copied} />
                  ) : (
                    <NoticeBox tone="ok" title="Done" role="status" />
                  )}
                  <p data-next-page={!isCopy}>
                    <LinkButton href={next} icon="arrow-right">
                      {said.next}
                    </LinkButton>
                  </p>
                </>
              )}
              {job.error !== undefined && (
                <>
                  <NoticeBox tone="bad" title={said.failed} role="alert">
                    <p>{job.state === "canceled" ? "It was given up." : job.error}</p>
                  </NoticeBox>
                  <p>
                    <LinkButton href={home.href} icon="arrow-left">
                      Choose a snapshot
                    </LinkButton>
                  </p>
                </>
              )}
            </div>
          </Live>
          {job.state === "running" && (
            <div class="actions while-running">
              <span class="without-script">
                <LinkButton href={request.target} icon="refresh-cw">
                  Look again
                </LinkButton>
              </span>
              <Form request={request} action={`/restore/${preview.id}/cancel`} class="bare">
                <Button name="job" value={job.id}>
                  Give it up
                </Button>
              </Form>
            </div>
          )}
        </>
      ),
    };
  },
};

function Running({ job, nowMs }: { readonly job: JobView; readonly nowMs: number }): Html {
  const share = job.done / Math.max(1, job.total);
  const percent = `${Math.floor(100 * share)} % done`;
  const leftMs = ((nowMs - job.startedAtMs) * (1 - share)) / share;
  const estimate =
    share < 0.1 || leftMs < 1_000 ? percent : `${percent}, about ${written(spanOf(leftMs))} left`;
  return (
    <>
      <Meter share={share} label={percent} />
      <p>{job.kind === "restore" ? stageOf(job) : estimate}</p>
    </>
  );
}

function stageOf({ done, total }: JobView): string {
  if (total === 0) return "Checking that members can run on it.";
  if (2 * done < total) return "Members fetch the snapshot. Clients are served as usual.";
  return "Members load the snapshot, and writes wait. It is too late to give it up.";
}

function CopyResult({ of }: { readonly of: Copied }): Html {
  const title = `${plural(of.written, "key")} written${of.deleted > 0 ? `, ${plural(of.deleted, "key")} deleted` : ""}`;
  return (
    <NoticeBox tone={of.expired + of.conflicts > 0 ? "warn" : "ok"} title={title} role="status">
      {of.expired > 0 && (
        <p>{`Left out because the lease has ended: ${plural(of.expired, "key")}. Copied one by one, they are written without a lease.`}</p>
      )}
      {of.conflicts > 0 && (
        <>
          <p>{`Left alone because of a write after your comparison: ${plural(of.conflicts, "key")}.`}</p>
          <ul>
            {of.firstConflicts.map((key) => (
              <li>
                <Bytes of={Buffer.from(key)} />
              </li>
            ))}
          </ul>
        </>
      )}
    </NoticeBox>
  );
}

export const cancelWork: Action = {
  ...forRoot,
  path: "/restore/:id/cancel",
  run(request): Outcome {
    const preview = previewOf(request);
    const job = request.form.text("job") ?? preview.job;
    request.services.jobs.cancel(job);
    return { kind: "done", to: previewHref(preview, "/progress", { job }) };
  },
};
