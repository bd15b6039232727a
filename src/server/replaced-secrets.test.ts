/** Replacing the file of the admin token or of the signing key takes effect without a restart. */
import { expect, onTestFinished, test } from "bun:test";
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RestHarness } from "../../test/rest/harness";
import { scratchDir } from "../../test/tools/server";
import { until } from "../../test/tools/until";

test("the old secret stops working, also on open connections and watches", async () => {
  const folder = scratchDir("replaced-secrets");
  const replace = (name: string, secret: string = crypto.randomUUID()): string => {
    writeFileSync(join(folder, name), secret);
    return secret;
  };
  const first = replace("token");
  replace("key");
  const member = await RestHarness.start([
    `--admin-token-file=${folder}/token`,
    `--auth-token=jwt,sign-method=HS256,priv-key=${folder}/key`,
    "--bcrypt-cost=4",
  ]);
  onTestFinished(() => member.stop());
  const send = (token: string, path: string, body?: object) =>
    fetch(member.url + path, {
      headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
      ...(body && { method: "POST", body: JSON.stringify(body) }),
    });
  const works = async (token: string) => (await send(token, "/api/v1/kv/none")).status === 404;
  expect(await works(first)).toBe(true);
  const watch = await send(first, "/api/v1/watch?prefix=a");
  await send(first, "/api/v1/locks/l", {});
  const waiter = send(first, "/api/v1/locks/l", { waitSeconds: 30 });
  const queue = { key: btoa("l/"), range_end: btoa("l0") };
  await until("it waits", async () =>
    (await (await send("", "/v3/kv/range", queue)).text()).includes('"count":"2"'),
  );
  const second = replace("token");
  await until("the first token is rejected", async () => !(await works(first)));
  const events = watch.text();
  await until("its watch ends without authentication too", () => Bun.peek.status(events) !== "pending");
  expect([watch.status, (await waiter).status]).toEqual([200, 401]);

  const root = { name: "root", password: "secret" };
  await send(second, "/api/v1/apply", { setup: { authentication: true, users: [root] } });
  const logIn = async () =>
    ((await (await send("", "/v3/auth/authenticate", root)).json()) as { token: string }).token;
  const signed = await logIn();
  const watches = await Promise.all([
    send(second, "/api/v1/watch?prefix=a"),
    send(signed, "/v3/watch", { create_request: { key: "YQ==" } }),
  ]);
  expect(watches.map(({ status }) => status)).toEqual([200, 200]);
  const third = replace("token");
  replace("key");
  await Promise.allSettled(watches.map((response) => response.text()));
  expect(await Promise.all([second, signed, third, await logIn()].map(works))).toEqual([
    false,
    false,
    true,
    true,
  ]);
});

test.each<[string, (path: string) => void]>([
  ["a comment", (path) => writeFileSync(path, "# no token")],
  ["a named pipe", (path) => Bun.spawnSync(["mkfifo", path])],
  ["nothing", () => {}],
  ["a directory", (path) => mkdirSync(path)],
  ["a link to itself", (path) => symlinkSync(path, path)],
  ["an oversized file", (path) => writeFileSync(path, "a".repeat(100_000))],
])("the admin token is disabled while its file is replaced by %s", async (_name, create) => {
  const path = join(scratchDir("replaced-secrets"), "token");
  const token = crypto.randomUUID();
  writeFileSync(path, token);
  const member = await RestHarness.start([`--admin-token-file=${path}`]);
  onTestFinished(() => member.stop());
  const headers = { authorization: `Bearer ${token}` };
  const works = async () => (await fetch(`${member.url}/api/v1/kv/none`, { headers })).status === 404;
  expect(await works()).toBe(true);
  rmSync(path);
  create(path);
  await until("the token is rejected", async () => !(await works()));
  const isReported = () =>
    member.server.member.conditions.list().some(({ text }) => text.includes("The admin token is disabled"));
  await until("the status says so", isReported, 10_000);
  rmSync(path, { force: true, recursive: true });
  writeFileSync(path, token);
  await until("the restored token is accepted", works);
  await until("the status no longer says so", () => !isReported());
});
