/** The command `keelson job`, which lists, waits for and cancels the long-running jobs of members. */
import { countOf } from "../base/text/format";
import type { RestClient } from "../client/rest-client";
import type { JobJson } from "../rest/operations/maintenance";
import { type Command, command } from "./framework/command-line";
import { Failure } from "./framework/failure";
import { progressOf, reportFlags } from "./framework/report";
import { clusterFlags, Remote } from "./inspect/remote";
import { percent, safe } from "./inspect/screen";
import { awaitJob, type JobResultOf } from "./rest-job";
import { getBody, sendRequest } from "./rest-request";
import { factLines } from "./safeguards/common";
import { printResult, printTable, timeOf } from "./result";

const pathOf = (id: string): `/jobs/${string}` => `/jobs/${encodeURIComponent(id)}`;

type ListedJob = JobJson & { readonly endpoint: string };

/** Each member has its own jobs, so all endpoints are queried. Throws if none responds. */
async function listJobs(remote: Remote): Promise<{ jobs: ListedJob[]; errors: string[] }> {
  const errors: string[] = [];
  const lists = await Promise.all(
    remote.options.endpoints.map(async (endpoint) => {
      try {
        const client = remote.clientOf(endpoint);
        const { jobs } = await getBody(remote, "/jobs", { client });
        return jobs.map((job) => ({ ...job, endpoint }));
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        errors.push(error.message);
        return [];
      }
    }),
  );
  if (errors.length === lists.length) throw new Failure(1, errors.join(" "));
  return { jobs: lists.flat().sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt)), errors };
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
async function ownerOf(remote: Remote, id: string): Promise<RestClient> {
  const errors: string[] = [];
  for (const endpoint of remote.options.endpoints) {
    try {
      const { body, client } = await sendRequest(remote, {
        method: "GET",
        path: pathOf(id),
        client: remote.clientOf(endpoint),
        allowsMissing: true,
      });
      if (body?.id === id) return client;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      errors.push(error.message);
    }
  }
  if (errors.length === remote.options.endpoints.length) throw new Failure(1, errors.join(" "));
  const advice = "Make sure that --endpoints includes the member that started the job.";
  throw new Failure(1, [`job ${safe(id)} not found.`, ...errors, advice].join(" "));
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
    const job = await awaitJob(await ownerOf(await Remote.of(flags), id), id, progress);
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
      client: await ownerOf(remote, id),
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
