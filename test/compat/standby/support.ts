/** What the tests of standby clusters share. */
import { expect } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { allKeys } from "../../../src/migration/cluster-reader";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../../tools/server";
import { untilAnswered } from "../../tools/until";
import { bytes, put, type Stage } from "../migration/support";

/** A second snapshot of the source is allowed 15 s after the first. */
export const patienceMs = 60_000;

/** With `earlier`, this restarts that member. */
export function startStandby(
  stage: Stage,
  source: string,
  flags: string[] = [],
  earlier?: Server,
): Promise<Server> {
  return stage.own(
    startKeelson({
      flags: [`--standby-of=${source}`, "--bcrypt-cost=4", ...flags],
      readyWhen: "serving",
      ...(earlier && { dataDir: earlier.dataDir, port: earlier.port }),
    }),
  );
}

export function fileWith(text: string): string {
  const path = join(scratchDir("standby"), "file.yaml");
  writeFileSync(path, text, { mode: 0o600 });
  return path;
}

export const root = { name: "root", password: "secret" };
export const rootHeaders = { authorization: `Basic ${btoa(`${root.name}:${root.password}`)}` };

/** With the standby's own admin token, which also works before the first copy has brought the source's users. */
export function tokenHeaders({ dataDir }: Server) {
  return { authorization: `Bearer ${readFileSync(join(dataDir, "admin-token"), "utf8").trim()}` };
}

export function rootFlags(passwordFile = fileWith(root.password)): string[] {
  return [`--standby-user=${root.name}`, `--standby-password-file=${passwordFile}`];
}

/** Adds a user who may read "key", with the password "old". */
export async function addReader(client: GrpcClient, name: string): Promise<void> {
  await client.call("roleAdd", { name });
  await client.call("roleGrantPermission", { name, perm: { key: bytes("key") } });
  await client.call("userAdd", { name, password: "old" });
  await client.call("userGrantRole", { user: name, role: name });
}

/** The manual promises that this takes less than a minute. */
export function untilWithdrawn(copy: GrpcClient, name: string): Promise<void> {
  const isGone = async () => !(await copy.call("userList", {})).users.includes(name);
  return untilAnswered(`${name} is deleted`, () => Bun.sleep(200).then(isGone), 60_000);
}

export function keelson(stage: Stage, ...words: string[]) {
  return stage.start([...keelsonCommand(), ...words]);
}

export async function overviewOf({ url }: Server): Promise<OverviewJson> {
  return (await (await fetch(`${url}/api/v1/overview`)).json()) as OverviewJson;
}

/** Waits until the standby claims to have every write from before this call. The metric needs no login. */
export function untilCaughtUp({ url }: Pick<Server, "url">, timeoutMs = patienceMs): Promise<void> {
  const nowMs = Date.now();
  const hasCaughtUp = async () => {
    await Bun.sleep(100);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    return 1_000 * Number(/^keelson_standby_complete_timestamp_seconds (.*)/m.exec(metrics)?.[1]) > nowMs;
  };
  return untilAnswered("the standby has caught up", hasCaughtUp, timeoutMs);
}

export async function contentsOf(client: GrpcClient) {
  const { header, kvs } = await client.call("range", allKeys);
  return { revision: header!.revision, kvs };
}

export async function expectInSync(standby: Server, copy: GrpcClient, source: GrpcClient): Promise<void> {
  await untilCaughtUp(standby);
  expect(await contentsOf(copy)).toEqual(await contentsOf(source));
}

export async function putMany(client: GrpcClient, prefix: string, count: number, value = "v"): Promise<void> {
  for (let at = 0; at < count; at++) await put(client, `${prefix}${at}`, value);
}

export async function compactAll(client: GrpcClient): Promise<void> {
  await client.call("compact", { revision: (await contentsOf(client)).revision, physical: true });
}

/** The error message, or "accepted". */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(() => "accepted", String);
}
