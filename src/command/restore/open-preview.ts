/** A preview that `keelson restore` or `keelson undelete` has opened on a member, and the jobs that use it. */
import { constants } from "node:os";
import { type RestClient, RestUnreachable } from "../../client/rest-client";
import type { PreviewJson } from "../../rest/operations/restore";
import { destinationTimeoutMs } from "../backup/common";
import { progressOf, type ReportFlags } from "../framework/report";
import type { Remote } from "../inspect/remote";
import { followJob, type JobOptions, type JobResultOf, runJob } from "../rest-job";
import { getBody, type RequestOptions, sendRequest } from "../rest-request";
import { requestOperation, type WithQuery } from "../rest-operations";

/** The exit code if some keys were not written. */
export const skippedExitCode = 3;

export interface Opening {
  readonly client: RestClient;
  readonly preview: PreviewJson;
}

type OpeningPath = WithQuery<"/previews" | "/backups/previews" | "/deletion-previews">;
type JobAction = "copy" | "restore" | "undelete";
type PreviewPath = `/previews/${string}`;

/** Sends a request that starts to open a preview. */
export async function startOpening(
  remote: Remote,
  request: RequestOptions & { readonly path: OpeningPath },
): Promise<Opening> {
  const { client, body } = await sendRequest(remote, {
    method: "POST",
    isReadOnly: true,
    timeoutMinMs: destinationTimeoutMs,
    ...request,
  });
  return { client, preview: body! };
}

export class OpenPreview implements AsyncDisposable {
  /** The member that has the preview. */
  readonly client: RestClient;
  readonly path: PreviewPath;

  constructor(
    readonly remote: Remote,
    readonly opening: Opening,
    private readonly flags: ReportFlags,
  ) {
    this.client = opening.client;
    this.path = `/previews/${opening.preview.id}`;
  }

  /** Waits for the job that fills the preview. `what` names that job in messages. */
  async ready(what: string): Promise<PreviewJson> {
    const { client, opening, remote, path } = this;
    const options = this.#withProgress({ what, ifIncomplete: "nothing was changed" });
    await followJob(client, opening.preview.job, options);
    return getBody(remote, path, { client });
  }

  /** Starts the job of an operation on the preview, and resolves with its result. */
  run<Action extends JobAction>(
    action: Action,
    body: object,
    options: JobOptions,
  ): Promise<JobResultOf<`${PreviewPath}/${Action}`>> {
    const { client, remote, path } = this;
    const jobPath: `${PreviewPath}/${JobAction}` = `${path}/${action}`;
    const request = { path: jobPath, body, client, timeoutMinMs: destinationTimeoutMs };
    const result = runJob(remote, request, this.#withProgress(options));
    return result as Promise<JobResultOf<`${PreviewPath}/${Action}`>>;
  }

  /** For work that changes nothing: Ctrl+C closes the preview, and exits. */
  async closingOnSignal<Result>(work: Promise<Result>): Promise<Result> {
    const interrupted = () =>
      void this[Symbol.asyncDispose]().finally(() => process.exit(128 + constants.signals.SIGINT));
    process.once("SIGINT", interrupted);
    try {
      return await work;
    } finally {
      process.off("SIGINT", interrupted);
    }
  }

  /** Frees the preview's disk space. If the member does not respond, the preview expires automatically. */
  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await requestOperation(this.client, "DELETE", this.path);
    } catch (error) {
      if (!(error instanceof RestUnreachable)) throw error;
    }
  }

  #withProgress(options: JobOptions): JobOptions {
    // The jobs count in different units, so no rate is shown.
    return { ...options, progress: { ...progressOf(this.flags), unit: undefined } };
  }
}
