/** What a rolling restart relies on, with three servers: readiness, safe-to-stop, and the leader priority. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runCaptured } from "../../src/command/framework/test-support";
import { statusCommand } from "../../src/command/inspect/status";
import { Visitor } from "../console/visitor";
import { freePorts } from "../tools/server";
import { until } from "../tools/until";
import { RestHarness, untilFormed } from "./harness";

let members: RestHarness[];
let endpoints: string;
const stopped = new Set<RestHarness>();

beforeAll(async () => {
  const urls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  const start = (url: string, at: number) =>
    RestHarness.start([
      `--name=m${at}`,
      `--initial-cluster=${urls.map((one, other) => `m${other}=${one}`).join(",")}`,
      `--initial-advertise-peer-urls=${url}`,
      `--listen-peer-urls=${url}`,
      `--leader-priority=${at === 2 ? 10 : 0}`,
    ]);
  // m2 starts last, so it does not win the first election.
  members = await Promise.all(urls.slice(0, 2).map(start));
  members.push(await start(urls[2]!, 2));
  await untilFormed(members);
  endpoints = members.map(({ url }) => url).join(",");
});
afterAll(() => Promise.all(members.filter((member) => !stopped.has(member)).map((member) => member.stop())));

const textOf = async (url: string): Promise<string> => (await fetch(url)).text();
const ask = (name: string, ...more: readonly string[]) =>
  runCaptured("keelson status", statusCommand, [
    `--endpoints=${endpoints}`,
    `--safe-to-stop=${name}`,
    ...more,
  ]);

async function stop(member: RestHarness): Promise<void> {
  stopped.add(member);
  await member.stop();
}

test("outside managed mode, in_sync is available only by name", async () => {
  const { url } = members[2]!;
  expect(await textOf(`${url}/readyz?verbose`)).not.toContain("in_sync");
  expect(await textOf(`${url}/readyz/in_sync?verbose`)).toBe("[+]in_sync ok\nok\n");
});

test("any member of a healthy cluster can be stopped", async () => {
  await until("all are connected", async () => (await ask("m0")).code === 0);
  expect(await ask("m0")).toMatchObject({
    out: "Safe to stop m0: 2 of 3 voting members would remain healthy (quorum is 2).\n",
  });
  const { id } = JSON.parse((await ask("m0", "-w", "json")).out) as { id: string };
  expect((await members[1]!.ask("GET", `/members/${id}/safe-to-stop`)).json).toMatchObject({
    name: "m0",
    safe: true,
    after: { spare: 0 },
  });
  expect((await new Visitor(members[1]!.url).get(`/ui/members/${id}?check=stop`)).text).toContain(
    "Safe to stop m0",
  );
  expect(await ask("m9")).toMatchObject({
    code: 2,
    out: expect.stringMatching(/member not found.*m0, m1, m2/),
  });
  expect((await ask("")).code).toBe(128);
});

test("a transfer by priority is logged, audited, counted and shown with its reason", async () => {
  const causer = () => members.find(({ server }) => server.member.priority.latest !== undefined);
  await until("leadership has moved", () => causer() !== undefined, 60_000);
  const { url, log } = causer()!;
  const reason = "its leader priority is 10, while m";
  expect(members[2]!.server.member.view.isLeader).toBe(true);
  expect(JSON.stringify(log.lines)).toContain(reason);
  expect(await textOf(`${url}/metrics`)).toContain("\nkeelson_leader_priority_transfers_total 1\n");
  const visitor = new Visitor(members[2]!.url);
  expect((await visitor.get("/ui/audit")).text).toContain("Leader/priority-transfer");
  await until("it is shown", async () =>
    (await visitor.get("/ui/")).text.includes(`Leadership transferred to m2: ${reason}`),
  );
});

test("with one member down no other can be stopped, and without a quorum the answer is unknown", async () => {
  await stop(members[0]!);
  expect(await ask("m1")).toMatchObject({
    code: 1,
    out: expect.stringContaining("m0 is unreachable; 1 of 3"),
  });
  expect((await ask("m0")).code).toBe(0);
  await stop(members[1]!);
  const { code, out } = await ask("m0", "-w", "json");
  expect([code, JSON.parse(out)]).toMatchObject([2, { safe: false, answer: "unknown" }]);
});

test("in managed mode /readyz includes in_sync", async () => {
  const [port] = await freePorts(1);
  const url = `http://127.0.0.1:${port}`;
  const managed = await RestHarness.start([
    `--peers=${url}`,
    "--cluster-size=1",
    `--listen-peer-urls=${url}`,
    `--initial-advertise-peer-urls=${url}`,
  ]);
  members.push(managed);
  expect(await textOf(`${managed.url}/readyz?verbose`)).toContain("[+]in_sync ok");
  expect(await textOf(`${managed.url}/readyz?verbose&exclude=in_sync`)).not.toContain("in_sync");
});
