/** The manual's curl examples for the JSON gateway and for probes, run as they stand there; only the address is another. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { spawnSync } from "node:child_process";
import { manualPages, manualPath, markedBlocks } from "../tools/manual";
import { startKeelson, type Server } from "../tools/server";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";

/** Further calls of the gateway, in the form of the manual's examples. `Zm9v` is "foo". */
const furtherCommands = `curl -s http://127.0.0.1:2379/v3/kv/range -d '{"key":"Zm8=","range_end":"Zm9w"}'
curl -s http://127.0.0.1:2379/v3/kv/txn -d '{"compare":[{"target":"VALUE","key":"Zm9v","value":"YmFy"}],"success":[{"request_put":{"key":"Zm9v","value":"YmF6"}}]}'
curl -s http://127.0.0.1:2379/v3/lease/grant -d '{"TTL":60}'
curl -s --max-time 2 http://127.0.0.1:2379/v3/watch -d '{"create_request":{"key":"Zm9v","start_revision":1}}'
curl -s http://127.0.0.1:2379/v3/kv/deleterange -d '{"key":"Zm9v"}'
curl -s http://127.0.0.1:2379/v3/maintenance/status -d '{}'`;

/** Lines of the shell blocks that are marked "curl". */
const manualCommands = manualPages
  .flatMap(markedBlocks)
  .filter(({ mark }) => mark === "curl")
  .flatMap(({ text }) => text.replaceAll("\\\n", " ").split("\n"))
  .map((line) => line.trim())
  .filter((line) => line !== "" && !line.startsWith("#"));
const commands = [...manualCommands, ...furtherCommands.split("\n")];

let server: Server;
let path: string;

beforeAll(async () => {
  path = manualPath();
  server = await startKeelson();
});
afterAll(async () => {
  await server.stop(3_000);
});

test("the manual has curl examples for the JSON gateway", () => {
  expect(manualCommands.filter((command) => command.includes("/v3/"))).not.toEqual([]);
});

for (const command of commands) {
  test(command, () => {
    expect(command).toStartWith("curl ");
    const address = command
      .replaceAll("http://127.0.0.1:2379", server.url)
      .replaceAll("localhost:2379", `127.0.0.1:${server.port}`);
    expect(address).not.toBe(command);
    const result = spawnSync("bash", ["-c", `${address} -w '\\n%{http_code}'`], {
      env: { ...process.env, PATH: path },
      encoding: "utf8",
      timeout: 30_000,
    });
    // A watch has no end of its own: there the example's own time limit ends it (curl's code 28).
    const endless = command.includes("/v3/watch");
    expect(result.status === 0 || (endless && result.status === 28)).toBe(true);
    const lines = result.stdout.trimEnd().split("\n");
    expect(lines.pop()).toBe("200");
    const body = lines.join("\n");
    expect(body.length).toBeGreaterThan(0);
    if (endless) {
      const messages = lines
        .filter((line) => line !== "")
        .map((line) => JSON.parse(line) as { result?: object });
      expect(messages.length).toBeGreaterThan(1);
      for (const message of messages) expect(message.result).toBeDefined();
    } else if (command.includes("/v3/")) {
      expect(JSON.parse(body)).toHaveProperty("header");
    } else if (calibrating) return;
    else if (command.includes("/metrics")) expect(body).toContain("etcd_server_has_leader 1");
  });
}
