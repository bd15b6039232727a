import { afterAll, expect, test } from "bun:test";
import { askPeers, readMembers } from "./peer-pages";

// Has the form of etcd's response, and a realistic 64-bit id.
const page =
  '[{"id":10276657743932975437,"peerURLs":["http://localhost:2380"],"name":"\\"id\\":5","clientURLs":["http://c:1"]},' +
  '{"id":18446744073709551615,"peerURLs":["http://b:2380"],"name":"","isLearner":true}]';

const servers = [
  Bun.serve({
    port: 0,
    hostname: "127.0.0.1",
    fetch: ({ url }) =>
      url.endsWith("/members")
        ? new Response(page, { headers: { "X-Etcd-Cluster-ID": "cdf818194e3a8c32" } })
        : new Response("", { status: 404 }),
  }),
  Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: () => new Response("starting", { status: 503 }) }),
  Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: () => new Response("<html>") }),
];
afterAll(() => {
  for (const server of servers) void server.stop(true);
});

test("64-bit ids keep their precision", () => {
  expect(readMembers(page)).toEqual([
    {
      id: 10276657743932975437n,
      name: '"id":5',
      peerUrls: ["http://localhost:2380"],
      clientUrls: ["http://c:1"],
      isLearner: false,
    },
    { id: 18446744073709551615n, name: "", peerUrls: ["http://b:2380"], clientUrls: [], isLearner: true },
  ]);
});

test("members are resolved by name, and never contacted through a proxy", async () => {
  const before = process.env["http_proxy"];
  process.env["http_proxy"] = "http://127.0.0.1:1";
  try {
    const url = `http://localhost:${servers[0]!.port}`;
    expect((await askPeers([url], 2_000)).map(({ peerUrl }) => peerUrl)).toEqual([url]);
  } finally {
    if (before === undefined) delete process.env["http_proxy"];
    else process.env["http_proxy"] = before;
  }
});

test("a server that does not respond like a member is treated as absent", async () => {
  const nobody = ["http://127.0.0.1:1", "http://10.0.0.256:1", "unix://a%zz"];
  const urls = [...servers.map(({ port }) => `http://127.0.0.1:${port}`), ...nobody];
  const answers = await askPeers(urls, 2_000);
  expect(answers.map(({ peerUrl, clusterId }) => ({ peerUrl, clusterId }))).toEqual([
    { peerUrl: urls[0]!, clusterId: 0xcdf818194e3a8c32n },
  ]);
});
