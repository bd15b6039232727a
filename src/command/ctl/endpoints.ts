/** The ctl commands that call each endpoint separately: `endpoint health`, `status`, `hashkv`, and `defrag`. */
import { type GrpcClient, wasRefused } from "../../client/grpc-client";
import { formatGoDuration } from "../../base/text/duration";
import { hexId } from "../../base/ids";
import type { StatusResponse } from "../../proto/gen/etcd/rpc_pb";
import { complain, paint } from "../framework/output";
import { whileWaiting } from "../framework/progress";
import { Failure } from "../framework/failure";
import { errorText, exit } from "./failure";
import { listOrNull } from "./go-json";
import { humanBytes, quote } from "../framework/go-text";
import { alarmName } from "./maintenance";
import { fieldLines } from "./printer";
import type { Session } from "./session";

interface Endpoint {
  readonly name: string;
  readonly client: GrpcClient;
}

async function endpointsOf(session: Session, all: GrpcClient): Promise<Endpoint[]> {
  if (!session.line.isOn("cluster"))
    return session.endpointNames.map((name, at) => ({ name, client: all.at(all.options.endpoints[at]!) }));
  const { members } = await all
    .call("memberList", { linearizable: true }, session.limited)
    .catch((error: unknown) => {
      throw new Error(`failed to fetch endpoints from etcd cluster member list: ${errorText(error)}`);
    });
  return members.flatMap(({ clientURLs }) => clientURLs.map((name) => ({ name, client: all.at(name) })));
}

/** Calls all endpoints in parallel. Prints an error line for each one that fails. */
async function askEach<Response>(
  session: Session,
  subject: string,
  ask: (client: GrpcClient) => Promise<Response>,
) {
  const endpoints = await endpointsOf(session, await session.client());
  const answers: { name: string; response: Response }[] = [];
  let lastError: unknown;
  for (const [at, result] of (
    await Promise.allSettled(endpoints.map(({ client }) => ask(client)))
  ).entries()) {
    const { name } = endpoints[at]!;
    if (result.status === "fulfilled") answers.push({ name, response: result.value });
    else {
      lastError = result.reason;
      complain(`Failed to get the ${subject} of endpoint ${name} (${errorText(lastError)})`);
    }
  }
  return { answers, lastError };
}

async function healthOf(session: Session, { name, client }: Endpoint) {
  const startMs = performance.now();
  let error = await client.call("range", { key: Buffer.from("health") }, session.limited).then(
    () => undefined,
    (refusal: unknown) => (wasRefused(refusal, "permissionDenied") ? undefined : errorText(refusal)),
  );
  const took = formatGoDuration(performance.now() - startMs);
  error ??= await client.call("alarm", {}, session.limited).then(
    ({ alarms }) =>
      alarms.length === 0
        ? undefined
        : `Active Alarm(s): ${alarms.map((one) => `${alarmName(one)} `).join("")}`,
    () => "Unable to fetch the alarm list",
  );
  return { endpoint: name, health: error === undefined, took, error };
}

export async function health(session: Session): Promise<void> {
  const endpoints = await endpointsOf(session, await session.unconnected());
  const all = await Promise.all(endpoints.map((endpoint) => healthOf(session, endpoint)));
  session.show({
    json: all,
    simple: () =>
      all
        .filter((one) => one.health)
        .map(
          ({ endpoint, took }) =>
            `${endpoint} is ${paint("green", "healthy")}: successfully committed proposal: took = ${took}`,
        ),
    table: {
      titles: ["endpoint", "health", "took", "error"],
      rows: all.map((one) => [one.endpoint, String(one.health), one.took, one.error ?? ""]),
    },
    fields: () =>
      all.flatMap((one) => [
        ...fieldLines({
          Endpoint: quote(one.endpoint),
          Health: one.health,
          Took: one.took,
          Error: one.error ?? "",
        }),
        "",
      ]),
  });
  const sick = all.filter((one) => !one.health);
  if (session.format() === "simple")
    for (const { endpoint, error } of sick)
      complain(`${endpoint} is unhealthy: failed to commit proposal: ${error}`);
  if (sick.length > 0) throw new Error("unhealthy cluster");
}

const statusColumns: Readonly<Record<string, (status: StatusResponse) => string | bigint | boolean>> = {
  id: ({ header }) => hexId(header!.memberId),
  version: ({ version }) => version,
  "storage version": ({ storageVersion }) => storageVersion,
  "db size": ({ dbSize }) => humanBytes(dbSize),
  "in use": ({ dbSizeInUse }) => humanBytes(dbSizeInUse),
  "percentage not in use": ({ dbSize, dbSizeInUse }) => `${dbSize && 100n - (dbSizeInUse * 100n) / dbSize}%`,
  quota: ({ dbSizeQuota }) => humanBytes(BigInt.asUintN(64, dbSizeQuota)),
  "is leader": ({ leader, header }) => leader === header!.memberId,
  "is learner": ({ isLearner }) => isLearner,
  "raft term": ({ raftTerm }) => raftTerm,
  "raft index": ({ raftIndex }) => raftIndex,
  "raft applied index": ({ raftAppliedIndex }) => raftAppliedIndex,
  errors: ({ errors }) => errors.join(", "),
  "downgrade target version": ({ downgradeInfo }) => downgradeInfo?.targetVersion ?? "",
  "downgrade enabled": ({ downgradeInfo }) => downgradeInfo?.enabled ?? false,
};

function statusFields(name: string, found: StatusResponse): string[] {
  return fieldLines({
    Version: quote(found.version),
    StorageVersion: quote(found.storageVersion),
    DBSize: found.dbSize,
    DBSizeInUse: found.dbSizeInUse,
    DBSizeQuota: found.dbSizeQuota,
    Leader: found.leader,
    IsLearner: found.isLearner,
    RaftIndex: found.raftIndex,
    RaftAppliedIndex: found.raftAppliedIndex,
    Errors: `[${found.errors.join(" ")}]`,
    Endpoint: quote(name),
    DowngradeTargetVersion: quote(found.downgradeInfo?.targetVersion ?? ""),
    DowngradeEnabled: found.downgradeInfo?.enabled ?? false,
  });
}

export async function status(session: Session): Promise<void> {
  const { answers, lastError } = await askEach(session, "status", (client) =>
    client.call("status", {}, session.limited),
  );
  session.show({
    json: listOrNull(answers.map(({ name, response }) => ({ Endpoint: name, Status: response }))),
    table: {
      titles: ["endpoint", ...Object.keys(statusColumns)],
      rows: answers.map(({ name, response }) => [
        name,
        ...Object.values(statusColumns).map((cell) => String(cell(response))),
      ]),
    },
    fields: () =>
      answers.flatMap(({ name, response }) => [
        ...session.headerFields(response),
        ...statusFields(name, response),
        "",
      ]),
  });
  if (lastError !== undefined) throw new Failure(exit.error, "");
}

export async function hashKv(session: Session): Promise<void> {
  const request = { revision: session.line.number("rev") };
  const { answers, lastError } = await askEach(session, "hash", (client) =>
    client.call("hashKV", request, session.limited),
  );
  session.show({
    json: listOrNull(answers.map(({ name, response }) => ({ Endpoint: name, HashKV: response }))),
    table: {
      titles: ["endpoint", "hash", "hash revision"],
      rows: answers.map(({ name, response }) => [name, String(response.hash), String(response.hashRevision)]),
    },
    fields: () =>
      answers.flatMap(({ name, response }) => [
        ...session.headerFields(response),
        ...fieldLines({ Endpoint: quote(name), Hash: response.hash, HashRevision: response.hashRevision }),
        "",
      ]),
  });
  if (lastError !== undefined) throw lastError;
}

/** Defragments one member at a time, because etcd blocks requests while it defragments. */
export async function defrag(session: Session): Promise<void> {
  let hasFailed = false;
  for (const { name, client } of await endpointsOf(session, await session.client())) {
    const startMs = performance.now();
    const error = await whileWaiting("Defragmenting", client.call("defragment", {}, session.limited)).then(
      () => undefined,
      errorText,
    );
    const took = formatGoDuration(performance.now() - startMs);
    if (error === undefined)
      session.tell([`Finished defragmenting etcd member[${name}]. took ${took}`], { endpoint: name, took });
    else complain(`Failed to defragment etcd member[${name}]. took ${took}. (${error})`);
    hasFailed ||= error !== undefined;
  }
  if (hasFailed) throw new Failure(exit.error, "");
}
