/** Asks all endpoints for their overview of the cluster, and selects the one to show. */
import type { OverviewJson } from "../../rest/operations/overview";
import { canWrite, writableKinds } from "../../service/status/verdict-types";
import { Failure } from "../framework/failure";
import type { Query } from "../rest-operations";
import { askEach, type RequestFailed, summaryOf } from "../rest-request";
import { exitCodes } from "./conventions";
import type { Remote } from "./remote";

export interface OverviewWithProblems {
  readonly overview: OverviewJson;
  /** One line for each endpoint that gave no answer or belongs to another cluster. */
  readonly problems: readonly string[];
}

/**
 * Prefers the responses of members that can write, since the others may be partitioned. Among those, selects the worst
 * verdict, because the previous release may run fewer checks. Later requests try the selected member first.
 */
export async function survey(remote: Remote, query: Query = ""): Promise<OverviewWithProblems> {
  const { served, failures } = await askEach(remote, `/overview${query}`, { requiredField: "conditions" });
  const views = served.map(({ client, body }) => ({ endpoint: client.endpoint, overview: body! }));
  const first = views.find(({ overview }) => canWrite(overview)) ?? views[0];
  if (first === undefined) {
    const isEtcd = failures.some(({ isUnsupported }) => isUnsupported);
    throw withExitCode(failures, isEtcd ? "; for etcd, use keelson ctl endpoint status" : "");
  }
  const own = views.filter(({ overview }) => overview.clusterId === first.overview.clusterId);
  const rankOf = ({ overview }: typeof first): number => writableKinds.indexOf(overview.verdict.kind);
  const worst = own.reduce((found, view) => (rankOf(view) > rankOf(found) ? view : found), first);
  remote.preferred = worst.endpoint;
  const foreign = views
    .filter((view) => !own.includes(view))
    .map(({ endpoint, overview }) => `${endpoint}: belongs to a different cluster (${overview.clusterId})`);
  return { overview: worst.overview, problems: [...failures.map(({ message }) => message), ...foreign] };
}

/** The exit code tells whether any endpoint has responded. */
export function withExitCode(failures: readonly RequestFailed[], advice = ""): Failure {
  const isDown = failures.every(({ status }) => status === undefined);
  return new Failure(isDown ? exitCodes.down : exitCodes.attention, summaryOf(failures) + advice);
}
