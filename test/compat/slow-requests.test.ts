/** What the log says of slow requests: a real etcd's lines, since people and tools search for them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { Etcdctl } from "../tools/etcdctl";
import { type Server, startEtcd, startKeelson } from "../tools/server";

const secret = "s3cret";
const commands: readonly (readonly [args: readonly string[], input?: string])[] = [
  [["put", "fruit/apple", secret]],
  [["put", "fruit/apple", secret, "--prev-kv"]],
  [["put", "fruit/pear", secret]],
  [["get", "fruit/apple"]],
  [["get", "fruit/", "--prefix", "--limit=1"]],
  [["get", "fruit/", "--prefix", "--count-only"]],
  [["get", 'aé\n"b"']],
  [["get", "fruit/apple", "--rev=99"]],
  [["txn"], `value("fruit/apple") = "${secret}"\n\nput t ${secret}\nget t\n\nget t\n\n`],
  [["del", "fruit/", "--prefix"]],
  [["lease", "grant", "60"]],
  [["member", "list"]],
  [["user", "add", "", "--new-user-password", secret]],
];
let servers: readonly Server[];

beforeAll(async () => {
  const flags = ["--warning-unary-request-duration=1us", "--warning-apply-duration=1us", "--log-level=warn"];
  servers = await Promise.all([startEtcd({ flags }), startKeelson({ flags })]);
  for (const server of servers) {
    const ctl = await Etcdctl.for(server.url);
    for (const [args, input] of commands) await ctl.run(args, input);
  }
  // A line may be logged after its response. Once a process has ended, its log is complete.
  await Promise.all(servers.map((server) => server.stop()));
});
afterAll(async () => {
  await Promise.all(servers.map((server) => server.kill()));
});

type Line = Readonly<Record<string, unknown>>;

function linesOf(server: Server, text: string): Line[] {
  const lines = readFileSync(server.logFile, "utf8")
    .split("\n")
    .filter((line) => line.startsWith("{"));
  return lines.map((line) => JSON.parse(line) as Line).filter(({ msg }) => msg === text);
}

/**
 * Protobuf's text format in one spelling. The library of etcd 3.7 varies its spacing on purpose, mixes both kinds of
 * brackets, and does not escape UTF-8.
 */
function spelled(text: unknown): string {
  return String(text)
    .replaceAll("{", "<")
    .replaceAll("}", ">")
    .replaceAll("é", "\\303\\251")
    .replace(/ +/g, " ")
    .replace(/ (?=>|$)/g, "");
}

test("a slow call is logged as by etcd, with client, key, range end, count and size but no value", () => {
  const [theirs, ours] = servers.map((server) => linesOf(server, "request stats"));
  const comparable = (line: Line): unknown => {
    // How long the ids in the header are is chance.
    const { ts: _ts, caller: _caller, code: _code, "response size": size, ...rest } = line;
    expect(rest["remote"]).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(rest["time spent"]).toMatch(/^[\d.]+(µs|ms|s)$/);
    expect(Date.parse(String(rest["start time"]))).toBeGreaterThan(Date.now() - 60_000);
    return {
      ...rest,
      "request content": spelled(rest["request content"]),
      remote: "",
      "time spent": "",
      "start time": "",
      sized: Number(size) > 0,
    };
  };
  expect(ours!.map(comparable)).toEqual(theirs!.map(comparable));
  expect(readFileSync(servers[1]!.logFile, "utf8")).not.toContain(secret);
});

test("a slow apply is logged as by a real etcd", () => {
  const [theirs, ours] = servers.map((server) =>
    linesOf(server, "apply request took too long").map((line) => {
      expect(line["took"]).toMatch(/^[\d.]+(µs|ms|s)$/);
      const { "expected-duration": expected, prefix, request, response } = line;
      const count = /range_response_count:\d+/.exec(String(response))?.[0];
      return { expected, prefix, request: spelled(request).replaceAll(/\b(ID|id):\w+/g, "$1:N"), count };
    }),
  );
  // Of gets of one key only every 64th is timed here, and etcd proposes more than is needed.
  const wanted = /^header:<ID:N> (put|delete_range|txn|lease_grant):|range_end/;
  const both = [theirs!, ours!].map((lines) => lines.filter(({ request }) => wanted.test(request)));
  expect(both[0]!.length).toBeGreaterThan(6);
  expect(both[1]).toEqual(both[0]!);
});
