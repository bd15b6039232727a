/** The executable, given a secret in place of its path, and files as people paste or generate them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts, keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";

const directory = scratchDir("pasted-input");
const secret = Bun.SHA256.hash("pasted input", "hex");
const quotedToken = `"${Bun.SHA256.hash("admin", "hex")}"`;
const [clientPort, peerPort] = await freePorts(2);
const managed = [
  `--data-dir=${join(directory, "data")}`,
  `--peers=127.0.0.1:${peerPort}`,
  `--listen-peer-urls=https://127.0.0.1:${peerPort}`,
  `--listen-client-urls=https://127.0.0.1:${clientPort}`,
  "--secure",
];
let server: Server;
let files = 0;

function fileWith(content: string): string {
  const path = join(directory, `file-${files++}`);
  writeFileSync(path, `${content}\n`, { mode: 0o600 });
  return path;
}

async function run(words: readonly string[], env: Record<string, string> = {}) {
  const child = Bun.spawn([...keelsonCommand(), ...words], { env, stderr: "pipe" });
  const [out, error, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { code, text: out + error };
}
const asAdmin = `--token-file=${fileWith(quotedToken)}`;
const ask = (...words: string[]) => run([...words, `--endpoints=${server.url}`]);

beforeAll(async () => {
  const key = fileWith(Bun.SHA256.hash("master key", "hex"));
  server = await startKeelson({
    flags: [
      `--s3-credentials-file=${secret}`,
      `--encryption-key-command=TOKEN=${secret} cat ${key}`,
      `--admin-token-file=${fileWith(quotedToken)}`,
    ],
  });
});
afterAll(() => server.stop());

test("a secret in place of its path is not printed", async () => {
  const started = await run(managed, { KEELSON_CLUSTER_SECRET_FILE: secret });
  const asked = await ask("ctl", "get", "a", "--debug", `--token-file=${secret}`);
  expect([started.code, asked.code]).toEqual([2, 128]);
  for (const { text } of [started, asked]) {
    expect(text).not.toContain(secret);
    expect(text).toContain("expected a file name");
  }
});

test("a member that runs with such a setting shows the secret nowhere", async () => {
  const texts = [server.log()];
  const [self] = (await ask("ctl", "member", "list")).text.split(",");
  for (const path of ["/debug/vars", "/metrics", "/api/v1/status", `/ui/members/${self}`]) {
    const response = await fetch(server.url + path, { headers: { authorization: `Bearer ${quotedToken}` } });
    expect([path, response.status]).toEqual([path, 200]);
    texts.push(await response.text());
  }
  texts.push((await ask("doctor", "-w", "json", asAdmin)).text);
  texts.push(
    (await run(["ctl", "endpoint", "health", `--endpoints=me:${secret}@127.0.0.1:${server.port}`])).text,
  );
  expect(texts.map((text) => text.includes(secret))).not.toContain(true);
});

test.each([
  ["enclosed in quotes", `"${secret}"`],
  ["followed by a comment", `${secret} # from the first member`],
])("a secret that is %s is refused with that cause", async (cause, content) => {
  const { code, text } = await run([...managed, "--check", `--cluster-secret-file=${fileWith(content)}`]);
  expect([code, text.trim().split("\n").at(-1)]).toEqual([
    2,
    expect.stringContaining(`the secret is ${cause}`),
  ]);
});

test("a token in quotes is reported", async () => {
  const path = fileWith(`"eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJhIn0.${secret}"`);
  expect((await ask("ctl", "get", "a", `--token-file=${path}`)).text).toContain("enclosed in quotes");
  expect(server.log()).toContain("enclosed in quotes");
});

test("secure without a value is refused", async () => {
  const { code, text } = await run(["--check", `--config-file=${fileWith("name: a\nsecure:")}`]);
  expect(code).toBe(2);
  expect(text).toMatch(/keelson: secure in .*:2 has no value/);
});

test("an import warns about etcdctl's JSON with decoded keys", async () => {
  const kvs = [{ key: "/app/db/host", mod_revision: 2, value: btoa("a") }];
  const { text } = await ask("import", fileWith(JSON.stringify({ kvs, count: 1 })), "--dry-run", asAdmin);
  expect(text).toContain("may already be plain text");
});

test("an import decodes the output of etcdctl get --hex", async () => {
  expect(await ask("import", fileWith("\\x68\\x69\n\\x37"), "--yes", asAdmin)).toMatchObject({ code: 0 });
  expect((await ask("ctl", "get", "hi")).text).toBe("hi\n7\n");
});
