/** Keelson under the name etcdutl, beside the original, and its commands on Keelson's own data. */
import { Database } from "bun:sqlite";
import { beforeAll, expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { scratchDir, type Server, startEtcd, startKeelson } from "../tools/server";
import { differences } from "./comparison";
import { programFolder, shell } from "./programs";

const files = scratchDir("files");
const own = join(scratchDir("own"), "data");
const hashes = new Map<string, string>();
const startOwn = (dataDir: string) => startKeelson({ dataDir, executable: join(programFolder(), "keelson") });

async function hashAndStop(server: Server): Promise<string> {
  const { out } = await shell(`etcdctl --endpoints ${server.url} endpoint hashkv | cut -d' ' -f2,3`);
  await server.stop();
  return out;
}

beforeAll(async () => {
  for (const server of [await startEtcd({ dataDir: join(files, "data") }), await startOwn(own)]) {
    const script = `set -e
      head -c 1000000 /dev/urandom | etcdctl put large; etcdctl del large; etcdctl put a 1; etcdctl compaction 4 --physical
      for n in 1 2 3; do { echo; seq -f "put k$n/%g $(printf %0500d 1)" 100; echo; echo; } | etcdctl txn; done; etcdctl del k2/1
      until [ ${server.kind} = keelson ] || etcdctl endpoint status | grep -q ' 3.7.0,'; do sleep 0.1; done
      etcdctl snapshot save ${files}/${server.kind}.db
      etcdutl defrag --data-dir ${server.dataDir}`;
    expect((await shell(script, { ETCDCTL_ENDPOINTS: server.url })).error).toMatch(
      /^Error: Failed to defragment .* is in use/,
    );
    hashes.set(server.kind, await hashAndStop(server));
  }
});

test("etcdutl commands have the same output, exit codes and effects", async () => {
  expect((await differences("files", (run) => run({ files }))).join("\n")).toBe("");
});

test.each(["etcd", "keelson"])("%s has all its data after keelson defrag", async (kind) => {
  const dataDir = join(scratchDir("defrag"), "data");
  cpSync(kind === "etcd" ? join(files, "data") : own, dataDir, { recursive: true });
  if (kind === "keelson") {
    // A member gives pages back by itself, unless it is stopped first.
    using database = new Database(join(dataDir, "state-1/state.db"));
    database.run("CREATE TABLE filler AS SELECT zeroblob(10000000); DROP TABLE filler");
  }
  const sizes = JSON.parse((await shell(`keelson defrag --data-dir ${dataDir} -w json`)).out);
  expect(sizes.afterBytes).toBeLessThan(sizes.beforeBytes / 2);
  expect(await hashAndStop(await (kind === "etcd" ? startEtcd({ dataDir }) : startOwn(dataDir)))).toBe(
    hashes.get(kind)!,
  );
});

test("etcdutl's syntax also works under keelson", async () => {
  const { out } = await shell(
    `keelson snapshot status ${files}/etcd.db -w table; keelson migrate --data-dir ${own} --target-version 3.6 -w json`,
  );
  expect(out).toBe(
    `${(await shell(`etcdutl snapshot status ${files}/etcd.db -w table`)).out}{"changed":false}\n`,
  );
});

test("a member starts from an etcdutl restore, and keelson hashkv reports its hash beforehand", async () => {
  const dataDir = join(scratchDir("restored"), "data");
  const { out } = await shell(
    `etcdutl snapshot restore ${files}/etcd.db --data-dir ${dataDir} && keelson hashkv ${files}/etcd.db | cut -d, -f1,2`,
  );
  expect(out).toBe(hashes.get("etcd")!);
  expect(await hashAndStop(await startOwn(dataDir))).toBe(out);
});
