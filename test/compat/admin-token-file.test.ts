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

test.each(["", "!"])(
  "a token that is commented out does not become a token with a #, even after a restart (prefix %p)",
  async (prefix) => {
    const secret = prefix + token;
    const path = fileWith(secret);
    const flags = [`--admin-token-file=${path}`];
    server = await startKeelson({ flags });
    expect(await works(secret)).toBe(true);
    writeFileSync(path, `#${secret}`);
    await until("the token is rejected", async () => !(await works(secret)));
    expect(await works(`#${secret}`)).toBe(false);
    await server.stop();
    server = await startKeelson({ flags });
    expect([await works(secret), await works(`#${secret}`)]).toEqual([false, false]);
    expect(server.log()).toContain("disabled the admin token");
    writeFileSync(path, secret);
    await until("the token is accepted", () => works(secret));
  },
);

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
  // An open descriptor keeps the deleted file readable, as with a here-document. The systemd tests cover bind mounts.
  const path = fileWith(token);
  symlinkSync("/dev/fd/9", `${path}.mounted`);
  const wrapper = ["sh", "-c", 'exec "$@" 9<"$0"', path];
  server = await startKeelson({ wrapper, flags: [`--admin-token-file=${path}.mounted`] });
  await statusSays("The files that a restart requires are in place");
  rmSync(path);
  await statusSays("deleted or replaced the admin token file");
  expect(await works(token)).toBe(true);
});
