/**
 * What users cost, by CPU profile: `bun test/users-cost/run.ts`. Prints the share of the event loop's samples
 * that lie in the code of logins and permissions, while a user without the role root makes puts.
 */
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { KV, PutRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { frame, GrpcClient, methodPath } from "../tools/grpc-client";
import { ensureH2load } from "../tools/install";
import { scratchDir, startKeelson } from "../tools/server";
import { enableUsers, loggedIn } from "../tools/users";
import { runProcess } from "../bench/load";

interface Frame {
  readonly id: number;
  readonly callFrame: { readonly functionName: string; readonly url: string };
  readonly children?: readonly number[];
}

const puts = 400_000;
const codeOfUsers = /src\/(state\/auth\/|service\/(access|tokens|permissions)\.ts|api\/admission\.ts)/;

const folder = scratchDir("users-profile");
const server = await startKeelson({
  env: { BUN_OPTIONS: `--cpu-prof --cpu-prof-dir=${folder} --cpu-prof-name=puts.cpuprofile` },
});
const client = new GrpcClient(server.url);
await enableUsers(client, { writer: [Type.READWRITE, "bench/"] });
const login = await loggedIn(client, "writer");
const put = create(PutRequestSchema, {
  key: Buffer.from("bench/000000000000000000"),
  value: Buffer.alloc(256),
});
await Bun.write(join(folder, "put"), frame(toBinary(PutRequestSchema, put)));
const headers = ["-Hcontent-type: application/grpc", `-Htoken: ${login.metadata.token}`];
await runProcess([
  ensureH2load(),
  `-n${puts}`,
  "-c100",
  "-m10",
  `-d${folder}/put`,
  ...headers,
  server.url + methodPath(KV.method.put),
]);
const { kvs } = await client.call(KV.method.range, { key: put.key }, login);
client.close();
await server.stop(120_000);
if (kvs[0]?.version !== BigInt(puts)) throw new Error(`${kvs[0]?.version} of ${puts} puts succeeded`);

const profile = (await Bun.file(join(folder, "puts.cpuprofile")).json()) as {
  nodes: Frame[];
  samples: number[];
};
const frames = new Map(profile.nodes.map((node) => [node.id, node]));
/** For each frame in or below the code of users: the function by which that code was entered. */
const entries = new Map<number, string | undefined>();
function walk({ id, callFrame: { functionName, url }, children = [] }: Frame, above?: string): void {
  entries.set(id, above ?? (codeOfUsers.test(url) ? functionName : undefined));
  for (const child of children) walk(frames.get(child)!, entries.get(id));
}
walk(profile.nodes[0]!);
// The first quarter has the start and the compilers.
const samples = profile.samples.slice(profile.samples.length / 4);
const ofUsers = samples.flatMap((id) => entries.get(id) ?? []);
const share = ({ length }: readonly unknown[]): string => `${((100 * length) / samples.length).toFixed(1)} %`;
for (const [name, found] of Map.groupBy(ofUsers, String)) console.log(share(found), name);
console.log(`${share(ofUsers)} of ${samples.length} samples in all`);
