/** @jsxImportSource #console */
/** The progress of opening a snapshot, of copying from it, and of replacing the store with it. */
import type { JobView } from "../../../service/jobs";
import type { Copied } from "../../../service/restore/copy-back";
import { Problem } from "../../../api/http/problem";
import { NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Form } from "../../components/form";
import { Live } from "../../components/live";
import { Bytes, Meter } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent } from "../../page";
import { address } from "../../query";
import { plural, spanOf, written } from "../../../base/text/format";
import { parameter } from "../keys/list-url";
import { forRoot, home, prefixOf, previewHref, previewOf, Source } from "./common";

const words: Readonly<
  Record<string, { readonly title: string; readonly failed: string; readonly next: string }>
> = {
  "open snapshot": {
    title: "Opening preview",
    failed: "The preview could not be opened. Nothing was changed",
    next: "Show preview",
  },
  "copy back": {
    title: "Key restore",
    failed: "The restore stopped. Some keys may have been written; run it again to restore the rest",
    next: "Compare again",
  },
  restore: { title: "Replacing the store", failed: "The restore failed", next: "Confirm or undo" },
};

/** The form on the Restore page from which each kind of preview is opened. */
const sourceOf = {
  history: "point",
  undo: "point",
  backup: "backup",
  snapshot: "snapshot",
  file: "file",
} as const;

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
      throw new Problem("not-found", "Job not found on this member.", {
        fix: "Start again on the Restore tab.",
      });
    const next =
      job.kind === "restore" ? home.href : previewHref(preview, "", parameter("prefix", prefixOf(request)));
    const isCopy = job.kind === "copy back";
    return {
      title: said.title,
      body: (
        <>
          <p class="lead">
            Source: <Source of={preview} />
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
                    <p>{job.state === "canceled" ? "The job was canceled." : job.error}</p>
                  </NoticeBox>
                  <p>
                    <LinkButton
                      href={address(home.href, { source: sourceOf[preview.origin.kind] })}
                      icon="arrow-left"
                    >
                      Choose another source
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
                  Reload
                </LinkButton>
              </span>
              <Form request={request} action={`/restore/${preview.id}/cancel`} class="bare">
                <Button name="job" value={job.id}>
                  Cancel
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
  if (total === 0) return "Verifying the snapshot.";
  if (2 * done < total) return "Members are downloading the snapshot. Clients are not affected.";
  return "Members are loading the snapshot, and writes are paused. The restore can no longer be canceled.";
}

function CopyResult({ of }: { readonly of: Copied }): Html {
  const title = `${plural(of.written, "key")} written${of.deleted > 0 ? `, ${plural(of.deleted, "key")} deleted` : ""}`;
  return (
    <NoticeBox tone={of.expired + of.conflicts > 0 ? "warn" : "ok"} title={title} role="status">
      {of.expired > 0 && (
        <p>{`Skipped ${plural(of.expired, "key")} whose lease has expired. To restore such a key without its lease, restore it individually.`}</p>
      )}
      {of.conflicts > 0 && (
        <>
          <p>{`Skipped ${plural(of.conflicts, "key")} modified after the preview:`}</p>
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
  worksWithoutQuorum: true,
  run(request): Outcome {
    const preview = previewOf(request);
    const job = request.form.text("job") ?? preview.job;
    request.services.jobs.cancel(job);
    return { kind: "done", to: previewHref(preview, "/progress", { job }) };
  },
};
