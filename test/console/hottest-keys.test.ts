/** The hottest keys in the console, the REST API and `keelson top`, under enough load that requests are sampled. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient } from "../tools/grpc-client";
import { RestoreClient } from "../tools/restores";
import { keelsonCommand, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { Visitor } from "./visitor";

interface Activity {
  readonly keys: readonly { readonly key: string; readonly requests: number }[];
  readonly methods: readonly { readonly method: string; readonly requests: number }[];
}

const puts = 8_000;
let server: Server;
let sent = 0;

beforeAll(async () => void (server = await startKeelson()));
afterAll(() => server.kill());

/** Sends the puts, and returns the hottest keys from the REST API once they include these puts. */
async function load(keyOf: (at: number) => string): Promise<Activity["keys"]> {
  const client = new GrpcClient(server.url);
  for (let at = 0; at < puts; at += 50) {
    const keys = Array.from({ length: 50 }, (_, more) => Buffer.from(keyOf(at + more)));
    await Promise.all(keys.map((key) => client.call(KV.method.put, { key })));
  }
  client.close();
  sent += puts;
  let activity!: Activity;
  await until("all puts are counted", async () => {
    activity = await new RestoreClient(server.url).ok<Activity>("GET", "/activity?window=5m");
    return activity.methods.some(({ method, requests }) => method === "Put" && requests === sent);
  });
  return activity.keys;
}

async function shown(): Promise<string[]> {
  const words = ["top", "--list=keys", "--window=5m", "--once", `--endpoints=${server.url}`];
  return Promise.all([
    new Visitor(server.url).get("/ui/activity?list=keys").then(({ text }) => text),
    Bun.spawn([...keelsonCommand(), ...words]).stdout.text(),
  ]);
}

test("uniform puts have no hottest key", async () => {
  expect(await load((at) => `uniform/${at % 500}`)).toEqual([]);
  for (const text of await shown()) expect(text).not.toContain("uniform/");
});

test("a key that is hot among them is listed alone", async () => {
  const keys = await load((at) => (at % 5 === 0 ? `uniform/${at % 499}` : "hot/key"));
  expect(keys.map(({ key }) => key)).toEqual(["hot/key"]);
  expect(keys[0]!.requests).toBeWithin(0.5 * puts, puts + 1);
  for (const text of await shown()) expect(text).toContain("hot/key");
});
