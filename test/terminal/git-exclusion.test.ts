/** What Keelson writes into somebody's repository is private, and `git add -A` stages only their own files. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { newSecureCluster, quickFlags, type SecureCluster } from "../tools/secure-cluster";
import { freePorts, keelsonFlags } from "../tools/server";
import { shell, waitingFunctions } from "./programs";

let cluster: SecureCluster;

beforeAll(async () => {
  cluster = await newSecureCluster({ size: 1, flags: quickFlags });
  await cluster.launch(cluster.members[0]!);
  await cluster.serving();
});
afterAll(() => cluster.kill());

/** Runs `script` in a new repository, and returns the files that `git add -A` stages afterwards. */
async function stagedAfter(script: string): Promise<string[]> {
  const { out, error, code } = await shell(
    `set -e; umask 022; ${waitingFunctions}\ngit init -q repository; cd repository\n{ ${script}\n} >&2; git add -A; git ls-files -z`,
    { KEELSON_ENDPOINTS: cluster.endpoints, KEELSON_SECRET_FILE: cluster.secretFile },
  );
  expect(code, error).toBe(0);
  return out.split("\0").slice(0, -1);
}

const isPrivate = (paths: string): string => `test -z "$(find ${paths} -prune -perm /077)"`;

test("secrets, keys and passwords are not staged", async () => {
  const script = `keelson keygen cluster.secret; keelson keygen --age key.txt
    keelson credentials --client root --reset-password; keelson certs db-1 --client alice
    ${isPrivate("cluster.secret key.txt credentials/root.{key,password} certs/*.{key,p12,password} certs/db-1/*.key")}`;
  expect(await stagedAfter(script)).toEqual([]);
});

test("the user's own files and the certificates beside secrets are staged", async () => {
  const script = `mkdir 'a [b]'; cd 'a [b]'; echo own > own.key; echo own > master-1; echo '*.log' > .gitignore
    keelson keygen 'master-*'; keelson credentials --dir . --client root --reset-password; cd ..
    echo own > root.password; test "$(cat 'a [b]/.gitignore')" = '*.log'`;
  expect(await stagedAfter(script)).toEqual([
    ...[".gitignore", "ca.crt", "master-1", "own.key", "root.crt"].map((name) => `a [b]/${name}`),
    "root.password",
  ]);
});

test("snapshots, exports, backups and restored directories are not staged", async () => {
  const script = `keelson snapshot save a.db; keelson ctl snapshot save b.db; keelson export -o keys.ndjson
    keelson snapshot restore a.db --data-dir new/restored --wal-dir new/wal
    keelson backup schedule set --when 1h --to $PWD/backups; keelson backup now
    keelson snapshot fetch backups c.db
    ${isPrivate("a.db b.db c.db keys.ndjson new/restored")}`;
  expect(await stagedAfter(script)).toEqual([]);
});

test("a member's new data directory and the backups of a local cluster are not staged", async () => {
  const [port = 0, peerPort = 0] = await freePorts(2);
  const script = `keelson ${keelsonFlags("data", port, peerPort).join(" ")} --wal-dir wal > ../log 2>&1 &
    has 'ready to serve' ../log; kill $!; wait; ${isPrivate("data wal")}
    keelson init local cluster; echo data > cluster/backups/backup.db`;
  expect((await stagedAfter(script)).filter((path) => !/^cluster\/[^/]+$/.test(path))).toEqual([]);
});

test("a linked work tree is protected too, and an exclusion is announced once", async () => {
  const script = `git -c user.name=a -c user.email=a@example.com commit --allow-empty -m first
    git worktree add ../tree; cd ../tree
    keelson export -o keys.ndjson 2> first; keelson export -o keys.ndjson 2> second
    grep info/exclude first; test ! -s second`;
  expect(await stagedAfter(script)).toEqual(["first", "second"]);
});

test("credentials stay out of a repository that is created later", async () => {
  expect(await stagedAfter("rm -rf .git; keelson credentials --client root; git init")).toEqual([]);
});
