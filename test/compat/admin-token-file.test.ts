/** Tests admin token revocation against a real server process. */
import { afterEach, expect, test } from "bun:test";
import { renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

let server: Server;
afterEach(() => server.kill());

const token = crypto.randomUUID();

async function works(bearer: string): Promise<boolean> {
  const headers = { authorization: `Bearer ${bearer}` };
  return (await fetch(`${server.url}/api/v1/kv/none`, { headers })).status === 404;
}

function fileWith(content: string): string {
  const path = join(scratchDir("admin-token"), "file");
  writeFileSync(path, content);
  return path;
}

test("a token that is commented out does not become a token with a #, even after a restart", async () => {
  const path = fileWith(token);
  const flags = [`--admin-token-file=${path}`];
  server = await startKeelson({ flags });
  writeFileSync(path, `#${token}`);
  await until("the token is rejected", async () => !(await works(token)));
  expect(await works(`#${token}`)).toBe(false);
  await server.stop();
  server = await startKeelson({ flags });
  expect([await works(token), await works(`#${token}`)]).toEqual([false, false]);
  expect(server.log()).toContain("disabled the admin token");
});

test("a generated token that begins with # keeps working until it is commented out", async () => {
  const generated = `#!${token}`;
  const path = fileWith(generated);
  server = await startKeelson({ flags: [`--admin-token-file=${path}`] });
  expect(await works(generated)).toBe(true);
  expect(server.log()).toContain("including its leading");
  writeFileSync(path, `#${generated}`);
  await until("the token is rejected", async () => !(await works(generated)));
  expect(await works(`#${generated}`)).toBe(false);
});

function statusSays(text: string): Promise<void> {
  const flags = [`--endpoints=${server.url}`, `--token-file=${fileWith(token)}`, "--write-out=json"];
  return until(text, () => Bun.spawnSync([...keelsonCommand(), "status", ...flags]).stdout.includes(text));
}

test("another file that hangs does not keep the token valid", async () => {
  const [path, other] = [fileWith(token), fileWith(generateIdentity().recipient)];
  server = await startKeelson({ flags: [`--admin-token-file=${path}`, `--backup-recipients-file=${other}`] });
  // Reading from a new pseudoterminal blocks.
  symlinkSync("/dev/ptmx", `${other}.new`);
  renameSync(`${other}.new`, other);
  await statusSays("Timed out while checking the files");
  expect(await works(token)).toBe(true);
  rmSync(path);
  await until("the token is rejected", async () => !(await works(token)));
});

test("the status warns of a deleted file that the member can still read", async () => {
  // Simulate a bind mount: an open descriptor keeps the deleted file readable.
  const path = fileWith(token);
  symlinkSync("/dev/fd/9", `${path}.mounted`);
  const wrapper = ["sh", "-c", 'exec "$@" 9<"$0"', path];
  server = await startKeelson({ wrapper, flags: [`--admin-token-file=${path}.mounted`] });
  await statusSays("The files that a restart requires are in place");
  rmSync(path);
  await statusSays("still uses the admin token file");
  expect(await works(token)).toBe(true);
});
