/** Helpers that run real members, each with its own copy of a setup file, and check which access they grant. */
import { expect } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import { Cluster, type ClusterMember, type StartOptions } from "../../tools/cluster";
import { RestoreClient } from "../../tools/restores";
import { scratchDir } from "../../tools/server";
import { untilAnswered } from "../../tools/until";

export interface User {
  readonly name: string;
  readonly roles?: readonly string[];
  /** Defaults to the user's name. */
  readonly password?: string;
}

export interface Setup {
  readonly users: readonly User[];
  readonly roles?: readonly object[];
  readonly backup?: object;
}

export const flags = ["--bcrypt-cost=4"];
const startMsMax = 60_000;

/** The prefixes that {@link accessOf} reads. */
const prefixes = ["a/", "b/", "c/"];

export function reader(name: string, ...readable: string[]): object {
  return { name, permissions: readable.map((prefix) => ({ prefix, access: "read" })) };
}

/** Writes a setup file with `setup`, the root user, and authentication enabled. Returns its path. */
export function fileOf(setup: Setup): string {
  const folder = scratchDir("setup-file");
  const users = [{ name: "root" }, ...setup.users].map(({ password, ...user }: User) => {
    const passwordFile = `${user.name}.password`;
    writeFileSync(join(folder, passwordFile), password ?? user.name);
    return { ...user, passwordFile };
  });
  const path = join(folder, "apply.yaml");
  writeFileSync(path, JSON.stringify({ authentication: true, ...setup, users }));
  return path;
}

export function withFile(setup: Setup, options: StartOptions = {}): StartOptions {
  return { ...options, flags: [`--apply-file=${fileOf(setup)}`, ...(options.flags ?? [])] };
}

/** `login` is "name:password", or just "name" if the password equals the name. */
export function clientOf({ clientUrl }: ClusterMember, login = "root"): RestoreClient {
  const pair = login.includes(":") ? login : `${login}:${login}`;
  return new RestoreClient(clientUrl, { authorization: `Basic ${btoa(pair)}` });
}

/** Sends a request as root and expects it to succeed. */
export async function change(member: ClusterMember, method: string, path: string, body?: object) {
  const response = await clientOf(member).send(method, path, body);
  expect(response.ok, await response.text()).toBe(true);
}

/** Returns the HTTP status of a GET request. Retries on 503 and 504, which occur during an election. */
async function statusOf(client: RestoreClient, path: string): Promise<number> {
  let status = 0;
  await untilAnswered(`an answer to ${path}`, async () => {
    const response = await client.send("GET", path);
    await response.text();
    return ![503, 504].includes((status = response.status));
  });
  return status;
}

/** Resolves with "rejected", "root", or the prefixes that the login can read. */
async function accessOf(member: ClusterMember, login: string): Promise<string> {
  // A linearizable read, so that the member has applied every earlier change.
  await statusOf(clientOf(member), "/keys?prefix=a/");
  const client = clientOf(member, login);
  const ofEverything = await statusOf(client, "/keys?prefix=other/");
  if (ofEverything !== 403) return { 200: "root", 401: "rejected" }[ofEverything] ?? `HTTP ${ofEverything}`;
  const readable = [];
  for (const prefix of prefixes)
    if ((await statusOf(client, `/keys?prefix=${prefix}`)) === 200) readable.push(prefix);
  return readable.join(" ");
}

export type Access = Readonly<Record<string, string>>;

export async function expectAccess(member: ClusterMember, expected: Access): Promise<void> {
  const found: Record<string, string> = {};
  for (const login of Object.keys(expected)) found[login] = await accessOf(member, login);
  expect(found, `the access on ${member.name}`).toEqual(expected);
}

/** Waits until the member's own condition `name`, formatted as "state: text", matches `wanted`. */
export async function untilOwnCondition(member: ClusterMember, name: string, wanted: string | RegExp) {
  let seen = "";
  await untilAnswered(name, async () => {
    const { conditions = [] } = await clientOf(member).ok<OverviewJson>("GET", "/overview");
    const own = conditions.find(
      (one) => one.name === name && (one.memberName ?? member.name) === member.name,
    );
    seen = `${own?.state}: ${own?.text}`;
    return typeof wanted === "string" ? seen.includes(wanted) : wanted.test(seen);
  }).catch((cause: unknown) => {
    throw new Error(`expected ${wanted} in ${name} of ${member.name}, but found "${seen}"`, { cause });
  });
}

/** Waits until the member has applied its setup file, or has decided not to. Also works for members running 0.8.0. */
export function untilDecided(member: ClusterMember): Promise<void> {
  return untilOwnCondition(member, "setup-file", /^(verified|failed):|during an upgrade/);
}

export async function restart(member: ClusterMember, setup: Setup, options?: StartOptions): Promise<void> {
  await member.stop();
  await member.start(withFile(setup, options), startMsMax);
  await untilDecided(member);
}

/**
 * Restarts the last member needed for a majority, and waits until the setup file is in effect. If a voter is slow,
 * that can be later than the member's first decision.
 */
export async function completeMajority(member: ClusterMember, setup: Setup): Promise<void> {
  await restart(member, setup);
  await untilOwnCondition(member, "setup-file", /^verified|The cluster differs/);
}

/** Creates the initial members without starting them. */
export async function foundersOf(cluster: Cluster) {
  for (let count = 0; count < cluster.options.size; count++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  const members = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  return { members, [Symbol.asyncDispose]: () => cluster.kill() };
}

export async function found(size: number, setup: Setup | undefined, options: StartOptions = {}) {
  const founders = await foundersOf(new Cluster({ size, kind: "keelson", flags }));
  try {
    const start = setup ? withFile(setup, options) : options;
    await Promise.all(founders.members.map((member) => member.start(start, startMsMax)));
  } catch (error) {
    await founders[Symbol.asyncDispose]();
    throw error;
  }
  return founders;
}
