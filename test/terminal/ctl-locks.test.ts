/** The command of `ctl lock` and `ctl elect` runs only while the lock is held. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { programFolder, shell, waitingFunctions } from "./programs";

let server: Server;
beforeAll(async () => void (server = await startKeelson({ executable: join(programFolder(), "keelson") })));
afterAll(() => server.kill());

/**
 * `job` starts a child, an orphan in its own session, and a child with an empty environment, which all ignore SIGTERM.
 * `finish` waits for the holder, prints its result, and reports and kills the processes that it has left.
 */
const functions = `${waitingFunctions}
cat >job <<'END'
trap '' TERM
sleep 100 & echo $! >>pids
(setsid sleep 100 & echo $! >>pids)
env -i sleep 100 & echo $! >>pids
trap 'echo terminated >>signals' TERM
echo $$ >>pids; echo $ETCD_LOCK_KEY >key
for _ in $(seq 1000); do sleep 0.1; done 2>/dev/null
END
runs() { grep -qs '^State:[[:space:]]*[^Z[:space:]]' /proc/$1/status; }
finish() {
  await "! runs $holder"
  for pid in $(cat pids); do runs $pid && echo "left running" && kill -KILL $pid; done
  wait $holder; echo "exit $?"; cat errors
}`;

const transcript = async (script: string, folder?: string): Promise<string> =>
  (await shell(`exec 2>&1; ${functions}\n${script}`, { KEELSON_ENDPOINTS: server.url }, folder)).out;

test.each([
  ["lock a --ttl 600", "lease revoke $(basename $(cat key))"],
  ["elect b me", "lease revoke $(basename $(cat key))"],
  ["lock c --ttl 600", "del $(cat key)"],
])("%s stops its command and all that it started, after %s", async (contend, end) => {
  const script = `keelson ctl ${contend} -- bash job >errors 2>&1 & holder=$!
    has / key; keelson ctl ${end} >/dev/null; finish`;
  expect(await transcript(script)).toMatch(/^exit 1\n.*session expired.*; the command was stopped\n$/);
});

test("a holder that cannot renew its lease stops its command before the next client gets the lock", async () => {
  // Only the holder is cut off, so the member expires the lease on time.
  await using proxy = await startFreezableProxy(server.port);
  const folder = scratchDir("cut-off");
  const script = `KEELSON_ENDPOINTS=127.0.0.1:${proxy.port} keelson ctl lock d --ttl 12 -- bash job >errors 2>&1 & holder=$!
    has / key; touch held; export -f runs
    keelson ctl lock d -- bash -c 'for pid in $(cat pids); do runs $pid && echo "two holders"; done; echo next'
    finish; cat signals`;
  const ended = transcript(script, folder);
  await until("the lock is held", () => existsSync(join(folder, "held")));
  proxy.freeze();
  expect(await ended).toMatch(
    /^next\nexit 1\n.*could not be renewed in time; the command was stopped\nterminated\n$/,
  );
});

test("a command outlives several TTLs, a hangup of its holder, and a restore of the whole store", async () => {
  const script = `keelson snapshot save before.db >/dev/null 2>&1
    keelson ctl lock e --ttl 6 -- bash -c 'echo >key; until [ -e done ]; do sleep 0.1; done; exit 7' 2>/dev/null & holder=$!
    await '[ -e key ]'; kill -HUP $holder; keelson restore --file before.db --yes >/dev/null 2>&1; echo "restore $?"
    sleep 12; keelson ctl get e/ --prefix --keys-only | grep -c e/; touch done; wait $holder; echo "exit $?"`;
  expect(await transcript(script)).toBe("restore 0\n1\nexit 7\n");
});

/** Forwards connections until it is frozen. They then stay open, as in a network partition. */
async function startFreezableProxy(port: number) {
  const sockets: Socket[] = [];
  let isFrozen = false;
  const listener = createServer((client) => {
    const member = connect(port, "127.0.0.1");
    for (const [from, to] of [
      [client, member],
      [member, client],
    ] as const) {
      sockets.push(from);
      from.on("error", () => {}).on("data", (data) => isFrozen || to.write(data));
    }
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  return {
    port: (listener.address() as AddressInfo).port,
    freeze: () => void (isFrozen = true),
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await once(listener.close(), "close");
    },
  };
}
