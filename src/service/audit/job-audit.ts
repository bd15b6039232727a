/** Gives each job two audit entries: its request, with the result "started", and later its outcome. */
import type { Audit, AuditEvent } from "../../api/audit";
import type { Call } from "../../api/call";
import type { JobObserver, JobView } from "../jobs";

type Requester = Parameters<Audit["record"]>[0];

/** A REST request makes several calls, which share its trace. */
const requestOf = (call: Requester): object => call.trace ?? call;

/** The fields of a job's result that are logged besides its numbers. None of them contains a value or a secret. */
const shownFields = new Set(["name", "restore", "revision", "equal"]);

export class JobAudit implements Audit, JobObserver {
  readonly #started = new WeakMap<object, { readonly id: string; title?: string | undefined }>();

  constructor(private readonly log: Audit) {}

  record(call: Requester, event: AuditEvent): void {
    const job = this.#started.get(requestOf(call));
    if (job === undefined || event.error !== undefined) return this.log.record(call, event);
    job.title = event.title;
    this.log.record(call, { ...event, job: job.id, result: "started" });
  }

  started(id: string, call: Call): (ended: JobView) => void {
    const job: { readonly id: string; title?: string } = { id };
    this.#started.set(requestOf(call), job);
    // Copy the caller now: by the time the job ends, a restore may have replaced the users, and the connection may be
    // closed.
    const who = { caller: call.caller, remote: call.remote };
    // A job can end before its request is logged.
    return (ended) =>
      void setImmediate(() =>
        this.log.record(who, { ...outcomeOf(ended), ...(job.title && { title: job.title }) }),
      );
  }

  followed(call: Call): void {
    this.#started.delete(requestOf(call));
  }
}

function outcomeOf({ id, kind, state, result, error }: JobView): AuditEvent {
  const fields = (result ?? {}) as Readonly<Record<string, unknown>>;
  // A verification that finds damage completes, but must not look like one that passed.
  const problem = fields["sound"] === false ? (fields["problem"] ?? "the data is damaged") : error;
  return {
    action: `Job/${kind}`,
    job: id,
    detail: Object.entries(fields)
      .filter(([name, value]) => typeof value === "number" || (value !== undefined && shownFields.has(name)))
      .map(([name, value]) => `${name}=${value}`)
      .join(" "),
    ...(state === "canceled"
      ? { result: state }
      : problem !== undefined && { result: "failed", error: problem }),
  };
}
