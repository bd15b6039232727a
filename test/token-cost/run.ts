/**
 * The server's CPU time per get with a token from the Authenticate RPC, and with an identity provider's token of the size
 * of a service account's: `bun test/token-cost/run.ts`.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { KV, RangeRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { runProcess } from "../bench/load";
import { frame, GrpcClient, methodPath } from "../tools/grpc-client";
import { ensureH2load } from "../tools/install";
import { TestIssuer } from "../tools/issuer";
import { scratchDir, startKeelson } from "../tools/server";
import { enableUsers, loggedIn } from "../tools/users";

const gets = 40_000;
const pairsPerRound = 8;
const microsecondsPerTick = 10_000;
const requestFile = join(scratchDir("tokens-cost"), "get");
const key = Buffer.from("bench/key");

const server = await startKeelson();
const provider = new TestIssuer();
const client = new GrpcClient(server.url);
await enableUsers(client, { reader: [Type.READWRITE, "bench/"] });
const issuer = {
  name: "cluster",
  url: provider.url,
  audience: "keelson",
  rules: [{ subject: "alice", user: "reader" }],
};
const root = await loggedIn(client, "root");
await fetch(`${server.url}/api/v1/apply`, {
  method: "POST",
  headers: { authorization: `Bearer ${root.metadata.token}`, "content-type": "application/json" },
  body: JSON.stringify({ setup: { issuers: [issuer] } }),
});
const tokens = {
  simple: (await loggedIn(client, "reader")).metadata.token,
  provider: provider.token({ padding: "x".repeat(650) }),
};
await client.call(KV.method.put, { key, value: Buffer.alloc(256) }, { metadata: { token: tokens.provider } });
await Bun.write(requestFile, frame(toBinary(RangeRequestSchema, create(RangeRequestSchema, { key }))));

function ticks(): number {
  const fields = readFileSync(`/proc/${server.pid}/stat`, "utf8").split(") ")[1]!.split(" ");
  return Number(fields[11]) + Number(fields[12]);
}

async function microsecondsPerGet(token: string): Promise<number> {
  const before = ticks();
  const headers = ["-Hcontent-type: application/grpc", `-Htoken: ${token}`];
  await runProcess([
    ensureH2load(),
    `-n${gets}`,
    "-c20",
    "-m10",
    `-d${requestFile}`,
    ...headers,
    server.url + methodPath(KV.method.range),
  ]);
  return ((ticks() - before) * microsecondsPerTick) / gets;
}

for (const round of ["warm-up", "1", "2", "3"]) {
  const means = { simple: 0, provider: 0 };
  // Short runs in alternating order, so that both kinds see the same changes in the machine's load.
  for (let pair = 0; pair < pairsPerRound; pair++)
    for (const kind of pair % 2 === 0 ? (["simple", "provider"] as const) : (["provider", "simple"] as const))
      means[kind] += (await microsecondsPerGet(tokens[kind])) / pairsPerRound;
  console.log(
    `${round}: simple ${means.simple.toFixed(1)} µs, provider ${means.provider.toFixed(1)} µs, ratio ${(means.provider / means.simple).toFixed(2)}`,
  );
}
const metrics = await (await fetch(`${server.url}/metrics`)).text();
console.log(metrics.match(/^grpc_server_handled_total.*"Range".* [1-9]\d*$/gm)?.join("\n"));
client.close();
provider.stop();
await server.stop();
