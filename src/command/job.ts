/** The command `keelson job`, which lists, waits for and cancels the long-running jobs of members. */
import { countOf } from "../base/text/format";
import { joinSentences } from "../base/text/sentences";
import type { JobJson } from "../rest/operations/maintenance";
import { type Command, command } from "./framework/command-line";
import { Failure } from "./framework/failure";
import { withProgress } from "./framework/progress";
import { progressOf, reportFlags } from "./framework/report";
import { clusterFlags, Remote } from "./inspect/remote";
import { percent, safe } from "./inspect/screen";
import { awaitJob, type JobResultOf, type RemoteJob } from "./rest-job";
import { askEach, keepFailure, RequestFailed, sendRequest, summaryOf } from "./rest-request";
import { factLines } from "./safeguards/common";
import { printResult, printTable, timeOf } from "./result";

const pathOf = (id: string): `/jobs/${string}` => `/jobs/${encodeURIComponent(id)}`;

type ListedJob = JobJson & { readonly endpoint: string };

/** Each member has its own jobs, so all endpoints are queried. Throws if none responds. */
async function listJobs(remote: Remote): Promise<{ jobs: ListedJob[]; errors: string[] }> {
  const { served, failures } = await askEach(remote, "/jobs");
  if (served.length === 0) throw new Failure(1, summaryOf(failures));
  const jobs = served.flatMap(({ body, client: { endpoint } }) =>
    body!.jobs.map((job) => ({ ...job, endpoint })),
  );
  jobs.sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt));
  return { jobs, errors: failures.map(({ message }) => message) };
}

function progressText({ state, progress: { done, total } }: JobJson): string {
  return state === "running" && total > 0 ? percent(done / total) : "";
}

const listCommand = command({
  summary: "list running and recently finished jobs",
  details:
    "Backups, snapshots, imports and maintenance tasks run as jobs. Only jobs on the members specified " +
    "in --endpoints are listed. The exit code is 1 if a member does not respond.",
  examples: ["%", "% -w json"],
  flags: clusterFlags,
  async run({ flags, say }) {
    const { jobs, errors } = await listJobs(await Remote.of(flags));
    if (flags.writeOut === "json" || jobs.length === 0)
      printResult(flags, { jobs, errors }, "No jobs found.");
    else
      printTable(
        [
          { head: "ID", cell: ({ id }) => safe(id) },
          { head: "KIND", cell: ({ kind }) => safe(kind) },
          { head: "STATE", cell: (job) => `${safe(job.state)} ${progressText(job)}`.trim() },
          { head: "STARTED", optional: true, cell: ({ startedAt }) => timeOf(startedAt) },
        ],
        jobs,
      );
    for (const error of errors) say(error);
    return errors.length > 0 ? 1 : 0;
  },
});

/**
 * Finds the member that has the job. It requests the job by id, because a user who started an import or a copy may read
 * that job, but may not list jobs.
 */
async function findJob(remote: Remote, id: string): Promise<RemoteJob> {
  const failures: RequestFailed[] = [];
  const clients = remote.clients();
  for (const client of clients) {
    const request = { method: "GET", path: pathOf(id), client, allowsMissing: true } as const;
    const result = await sendRequest(remote, request).catch(keepFailure);
    if (!(result instanceof RequestFailed)) {
      if (result.body?.id === id) return { remote, client, id };
    } else if (failures.push(result) === clients.length || result.status === 401) {
      throw new Failure(1, summaryOf(failures));
    }
  }
  const advice = "Make sure that --endpoints includes the member that started the job.";
  throw new Failure(1, joinSentences(`job ${safe(id)} not found`, summaryOf(failures), advice));
}

/** The fields of a result that people need. Each kind of job has only some of them. */
type JobResult = Partial<
  Pick<JobResultOf<"/keys/copy">, "written" | "conflicts" | "revision"> &
    Pick<JobResultOf<"/backups/verify">, "sound" | "problem">
>;

const waitCommand = command({
  summary: "wait for a job to finish, and show its result",
  usage: "<id>",
  details:
    "Ctrl+C stops waiting, but does not cancel the job. Use -w json for the complete result. Exit " +
    "code: 0 success, 1 the job failed, was canceled or detected corruption, 2 invalid usage, 3 some " +
    "keys were skipped.",
  examples: ["% 8e9e05c52164694d-mjn5c1x0-1"],
  flags: { ...clusterFlags, ...reportFlags },
  async run({ flags, arguments: [id] }) {
    const progress = { ...progressOf(flags), unit: undefined };
    const found = await findJob(await Remote.of(flags), id);
    const job = await withProgress((report) => awaitJob(found, report), progress);
    const { written, conflicts = 0, revision, sound, problem } = (job.result ?? {}) as JobResult;
    const facts = factLines({
      Kind: job.kind,
      State: job.state,
      Started: timeOf(job.startedAt),
      Ended: job.endedAt && timeOf(job.endedAt),
      "Keys written": written === undefined ? undefined : countOf(written),
      "Keys skipped": conflicts === 0 ? undefined : countOf(conflicts),
      Revision: revision,
      Result: sound === undefined ? undefined : sound ? "valid" : "damaged",
      Error: job.error ?? problem,
    });
    printResult(flags, job, ...facts.map(safe));
    return job.state !== "done" || sound === false ? 1 : conflicts > 0 ? 3 : 0;
  },
});

const cancelCommand = command({
  summary: "cancel a running job",
  usage: "<id>",
  details: "The job stops after its current step. Completed steps are not rolled back.",
  examples: ["% 8e9e05c52164694d-mjn5c1x0-1"],
  flags: clusterFlags,
  async run({ flags, arguments: [id] }) {
    const remote = await Remote.of(flags);
    const { body } = await sendRequest(remote, {
      method: "DELETE",
      path: pathOf(id),
      client: (await findJob(remote, id)).client,
      checkWith: "keelson job list",
    });
    const text =
      body!.state === "running" ? "Cancellation requested." : `The job is not running (${body!.state}).`;
    printResult(flags, body, safe(text));
  },
});

export const jobCommand: Command = {
  examples: ["% list"],
  commands: { list: listCommand, wait: waitCommand, cancel: cancelCommand },
};
