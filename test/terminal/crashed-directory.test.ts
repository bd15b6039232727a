/** Commands that read the data directory of a crashed member, whose latest writes are only in the Raft log. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { RestoreClient } from "../tools/restores";
import { scratchDir, startKeelson } from "../tools/server";
import { programFolder, shell } from "./programs";

/** Returns the data directory. */
async function crashAfterWrites(flags: readonly string[] = []): Promise<string> {
  const server = await startKeelson({ executable: join(programFolder(), "keelson"), flags });
  const api = new RestoreClient(server.url);
  await api.put({ a: "old" });
  // The database is committed once a second.
  await Bun.sleep(1_500);
  await api.put({ a: "new", b: "added" });
  await server.kill();
  return server.dataDir;
}

const query = `"SELECT key, value FROM keys ORDER BY key"`;
const latest = "a\tnew\nb\tadded\n";

test.each(["plain", "encrypted"])(
  "sql and doctor replay the log of a crashed member, and change nothing: %s",
  async (kind) => {
    const keyFile = join(scratchDir("key"), "key");
    writeFileSync(keyFile, crypto.getRandomValues(new Uint8Array(32)).toBase64(), { mode: 0o600 });
    const key = kind === "plain" ? [] : [`--encryption-key-file=${keyFile}`];
    const data = await crashAfterWrites(key);
    const list = `find ${data} -type f -printf '%p %T@\\n' -exec cksum {} + | sort`;
    const { out, error } = await shell(`before=$(${list})
    keelson sql ${data} ${key.join("")} ${query}
    keelson doctor ${data} ${key.join("")} -w json 2>/dev/null | grep -o '[0-9]* keys* at revision [0-9]*'
    [ "$before" = "$(${list})" ] && echo unchanged; ls`);
    expect({ out, error }).toEqual({ out: `${latest}2 keys at revision 4\nunchanged\n`, error: "" });
  },
);

test("sql refuses a crashed member's directory without its log, and names the remedy", async () => {
  const log = join(scratchDir("wal"), "log");
  const data = await crashAfterWrites([`--wal-dir=${log}`]);
  expect(await shell(`keelson sql ${data} ${query}`)).toMatchObject({
    code: 1,
    out: "",
    error: expect.stringContaining(`link or copy its --wal-dir to ${data}/log`),
  });
  expect((await shell(`ln -s ${log} ${data}/log; keelson sql ${data} ${query}`)).out).toBe(latest);
});
