import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { messageOf, notServingText } from "../base/errors";
import { readSecretFile } from "../transport/peer/cluster-secret";
import { causeHeader, sealCause } from "../transport/peer/sealed-cause";
import { Remote } from "./inspect/remote";
import { askSafeToStop } from "./inspect/safe-to-stop";
import { survey } from "./inspect/survey";
import { ManagedClient } from "./managed/client";
import { sendRequest } from "./rest-request";

test.each<[string, (remote: Remote) => Promise<unknown>]>([
  ["status", (remote) => survey(remote)],
  ["status --safe-to-stop", async (remote) => (await askSafeToStop(remote, "m1")).message],
  ["managed status", (remote) => new ManagedClient(remote).read()],
  ["backup status", (remote) => sendRequest(remote, { method: "GET", path: "/backups/status" })],
])("%s shows why a member waits, but only with the cluster secret", async (_, run) => {
  const path = join(scratchDir("waiting-cause"), "secret");
  writeFileSync(path, Bun.SHA256.hash("secret", "hex"));
  const { keys } = readSecretFile(path, false);
  await using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch({ headers }) {
      const sealedCause = sealCause(keys, headers.get(causeHeader) ?? "", "the vault is sealed");
      const problem = {
        type: "urn:keelson:problem:unavailable",
        detail: `${notServingText}waiting`,
        sealedCause,
      };
      return Response.json(problem, { status: 503 });
    },
  });
  const shown = (secretFile?: string) =>
    run(new Remote({ endpoints: [server.url.origin] }, 5_000, true, { secretFile })).catch(messageOf);
  expect(await shown(path)).toEndWith(`${notServingText}the vault is sealed`);
  expect(await shown()).toEndWith(`${notServingText}waiting`);
});
