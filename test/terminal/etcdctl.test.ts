/** Keelson under the name etcdctl, beside the original. */
import { expect, test } from "bun:test";
import { rmSync } from "node:fs";
import type { Command } from "../../src/command/framework/command-line";
import { ctlTree } from "../../src/command/ctl/tree";
import { utlTree } from "../../src/command/utl/etcdutl";
import { startCluster } from "../tools/cluster";
import { ensureEtcd } from "../tools/etcd";
import { freePorts, type ServerKind } from "../tools/server";
import { until } from "../tools/until";
import { differences } from "./comparison";
import { shell } from "./programs";

/** Both runs get the same member with the same ids, each time without data. */
async function differencesOn(kind: ServerKind, script: string): Promise<string[]> {
  const cluster = await startCluster({
    size: 1,
    kind,
    flags: ["--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=200"],
  });
  const member = cluster.running[0]!;
  const closed = `127.0.0.1:${(await freePorts(1))[0]}`;
  return differences(script, async (run) => {
    if (!member.running) await member.start();
    // etcd sets its storage version up to four seconds after its start, and some commands print it.
    const versions = async () => (await fetch(`${member.clientUrl}/version`)).text();
    await until(
      "the storage version is set",
      async () => (await versions()).includes('"storage":"3.7.0"'),
      30_000,
    );
    await run({ endpoint: `127.0.0.1:${member.clientPort}`, closed }).finally(() => member.kill());
    rmSync(member.dataDir, { recursive: true });
  });
}

test.concurrent.each([
  ["keys", "keelson"],
  ["keys", "etcd"],
  ["cluster", "keelson"],
  ["cluster", "etcd"],
  ["loads", "keelson"],
] as const)("%s on %s: same output, exit codes and effects", async (script, kind) => {
  expect((await differencesOn(kind, script)).join("\n")).toBe("");
});

test.concurrent("invalid commands produce the same errors", async () => {
  const endpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
  expect((await differences("mistakes", (run) => run({ endpoint }))).join("\n")).toBe("");
});

test.each([
  ["etcdctl", ctlTree],
  ["etcdutl", utlTree],
] as const)("every command and flag of %s is supported", async (name, tree) => {
  const program = (await ensureEtcd())[name];
  let seen = 0;
  const walk = async (command: Command, path: string, inherited: readonly string[]) => {
    const flags = [
      ...inherited,
      ...Object.entries(command.flags ?? {}).flatMap(([long, { short }]) => [`--${long}`, `-${short}`]),
    ];
    const { out } = await shell(
      `${program} __complete ${path} -; ${command.commands ? `${program} __complete ${path} ''` : ""}`,
    );
    for (const [word] of out.matchAll(/^[\w-]+/gm)) {
      seen++;
      expect([...flags, ...Object.keys(command.commands ?? {})]).toContain(word);
      if (!word.startsWith("-")) await walk(command.commands![word]!, `${path} ${word}`, flags);
    }
  };
  await walk(tree, "", ["--help", "-h"]);
  expect(seen).toBeGreaterThan(30);
});
