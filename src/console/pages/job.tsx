/** @jsxImportSource #console */
/** The page of a long-running job: its progress, its result, and a button to cancel it. */
import type { JobView } from "../../service/jobs";
import { Problem } from "../../transport/http/problem";
import { NoticeBox } from "../components/boxes";
import { Button, LinkButton } from "../components/button";
import { Form } from "../components/form";
import { Live } from "../components/live";
import { State, type Tone } from "../components/state";
import { Amount, Commands, Fact, Facts, Meter } from "../components/values";
import type { Html } from "../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../page";
import { countOf, millisecondsOf } from "../../base/format";
import { curl } from "./keys/commands";
import { plansOf } from "./keys/plan";
import { refuse } from "../../base/errors";

const titles: Readonly<Record<string, string>> = {
  "write keys": "Writing keys",
  snapshot: "Taking a snapshot",
  backup: "Taking a backup",
  verify: "Checking a snapshot",
  "verify backups": "Verifying backups",
  compact: "Compacting",
  defragment: "Defragmenting",
  hashes: "Comparing members",
};

const tones: Readonly<Record<JobView["state"], Tone>> = {
  running: "muted",
  done: "ok",
  failed: "bad",
  canceled: "warn",
};
const words: Readonly<Record<JobView["state"], string>> = {
  running: "Under way",
  done: "Done",
  failed: "Failed",
  canceled: "Canceled",
};

/** The title for a job of this kind. */
export function titleOfJob({ kind }: JobView): string {
  return titles[kind] ?? kind;
}

function jobOf({ path, services, call, may }: PageRequest): JobView {
  if (!may.root && plansOf(services).starterOf(path["id"] ?? "") !== call.caller.user)
    throw refuse("permissionDenied");
  const job = services.jobs.get(path["id"] ?? "");
  if (job === undefined) {
    throw new Problem("not-found", "There is no such job on this member.", {
      fix: "Jobs are known to the member that began them, while its process lives.",
    });
  }
  return job;
}

/** The page to which a job's page links back. */
function homeOf({ kind }: JobView): { readonly text: string; readonly href: string } {
  return kind === "write keys"
    ? { text: "Keys", href: "/ui/keys" }
    : { text: "Snapshots", href: "/ui/snapshots" };
}

export const jobPage: Page = {
  path: "/jobs/:id",
  section: "keys",
  permission: "user",
  live: true,
  render(request): PageContent {
    const job = jobOf(request);
    return {
      title: titleOfJob(job),
      trail: [homeOf(job)],
      body: (
        <>
          <Live id="job" as="div">
            <JobFacts job={job} />
            {job.state !== "running" && (
              <p class="after-job">
                <LinkButton href={homeOf(job).href} icon="arrow-right">
                  {`Show the ${homeOf(job).text.toLowerCase()}`}
                </LinkButton>
              </p>
            )}
          </Live>
          {job.state === "running" && (
            <div class="actions while-running">
              <LinkButton href={`/ui/jobs/${job.id}`} icon="refresh-cw">
                Reload
              </LinkButton>
              <Form request={request} action={`/jobs/${job.id}/cancel`} class="bare">
                <Button>Cancel the job</Button>
              </Form>
            </div>
          )}
          {request.may.root && (
            <div class="section">
              <Commands
                title="By command: its state, and canceling it while it runs"
                of={[
                  curl(request.origin, `/jobs/${job.id}`),
                  curl(request.origin, `/jobs/${job.id}`, "-X DELETE"),
                ]}
              />
            </div>
          )}
        </>
      ),
    };
  },
};

/**
 * Shows a job's progress. The output must not contain session data, such as a CSRF token, because the same live update
 * is sent to all of a user's sessions.
 */
export function JobFacts({ job }: { readonly job: JobView }): Html {
  const { kind, state, done, total, error } = job;
  // Jobs that count bytes show only a percentage. They read a snapshot several times, so a byte count would be larger
  // than the snapshot.
  const inBytes = kind === "snapshot" || kind.startsWith("verify") || kind === "backup";
  const percent = `${Math.floor((100 * done) / Math.max(1, total))} %`;
  return (
    <div class="job stack" data-state={state}>
      {total > 0 && (
        <Meter
          share={state === "done" ? 1 : done / total}
          label={inBytes ? `${percent} done` : `${done} of ${total}`}
          {...(state === "failed" ? { tone: "bad" as const } : {})}
        />
      )}
      <Facts>
        <Fact label="State">
          <State tone={tones[state]} {...(state === "running" ? { icon: "loader-circle" as const } : {})}>
            {words[state]}
          </State>
        </Fact>
        {total > 0 && (
          <Fact label="Progress">{inBytes ? percent : `${countOf(done)} of ${countOf(total)}`}</Fact>
        )}
        <Fact label="Began">
          <Clock atMs={job.startedAtMs} />
        </Fact>
        {job.endedAtMs !== undefined && (
          <Fact label="Took">
            <Amount of={millisecondsOf(job.endedAtMs - job.startedAtMs)} />
          </Fact>
        )}
        {resultFacts(job.result)}
      </Facts>
      {error !== undefined && (
        <NoticeBox tone="bad" title="It ended with a failure" role="alert">
          <p>{error}</p>
          <p>What it wrote until then stays; doing it again writes only what is missing.</p>
        </NoticeBox>
      )}
      {conflictsOf(job.result)}
    </div>
  );
}

/** Shows an absolute time. A relative time such as "5 s ago" would cause a live update every second. */
function Clock({ atMs }: { readonly atMs: number }): Html {
  const iso = new Date(atMs).toISOString();
  return <time datetime={iso}>{`${iso.slice(11, 19)} UTC`}</time>;
}

function field(result: unknown, name: string): unknown {
  return typeof result === "object" && result !== null
    ? (result as Readonly<Record<string, unknown>>)[name]
    : undefined;
}

function resultFacts(result: unknown): Html {
  const [written, revision, sound, problem] = ["written", "revision", "sound", "problem"].map((name) =>
    field(result, name),
  );
  return (
    <>
      {typeof written === "number" && <Fact label="Keys written">{countOf(written)}</Fact>}
      {typeof revision === "string" && <Fact label="At revision">{revision}</Fact>}
      {typeof sound === "boolean" && (
        <Fact label="Verdict">
          <State tone={sound ? "ok" : "bad"}>{sound ? "Sound" : "Damaged"}</State>
        </Fact>
      )}
      {typeof problem === "string" && <Fact label="What is wrong">{problem}</Fact>}
    </>
  );
}

function conflictsOf(result: unknown): Html {
  const count = field(result, "conflicts");
  const first = field(result, "firstConflicts");
  if (typeof count !== "number" || count === 0 || !Array.isArray(first)) return <></>;
  return (
    <NoticeBox tone="warn" title={`${countOf(count)} ${count === 1 ? "key was" : "keys were"} left alone`}>
      <p>Somebody else wrote them in between:</p>
      <ul>
        {(first as unknown[]).map((key) => (
          <li>
            <code>{String(key)}</code>
          </li>
        ))}
      </ul>
    </NoticeBox>
  );
}

export const cancelJob: Action = {
  path: "/jobs/:id/cancel",
  section: "keys",
  permission: "user",
  run(request): Outcome {
    const { id } = jobOf(request);
    request.services.jobs.cancel(id);
    return {
      kind: "done",
      to: `/ui/jobs/${id}`,
      notice: { tone: "warn", text: "It stops at its next step; what it did so far stays" },
    };
  },
};
