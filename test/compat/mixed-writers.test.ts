/** Beside a member of the release, writers are recorded, and what that member could not follow is refused. */
import { expect, test } from "bun:test";
import { refusals } from "../../src/base/errors";
import { type ClusterMember, startCluster } from "../tools/cluster";
import { ensureReleased } from "../tools/released";

test("the older release reads entries and databases with writers, and its own writes have none", async () => {
  const release = ensureReleased("0.1.0");
  const options = { size: 2, kind: "keelson" as const, executable: release };
  const cluster = await startCluster(options);
  const [one, other] = cluster.members as [ClusterMember, ClusterMember];
  const ask = ({ clientUrl }: ClusterMember, path: string, init?: RequestInit) =>
    fetch(`${clientUrl}/api/v1${path}`, init);
  const own = process.env["KEELSON_BINARY"] ?? "";
  try {
    for (const executable of [own, release, own]) {
      await one.stop();
      options.executable = executable;
      await one.start();
      expect((await ask(one, "/kv/k", { method: "PUT", body: "v" })).ok).toBe(true);
    }
    const writers = async (member: ClusterMember) => {
      const { versions } = (await (await ask(member, "/history/k")).json()) as {
        versions: { writer?: { address: string } }[];
      };
      return versions.map(({ writer }) => writer?.address ?? "nobody");
    };
    expect(await writers(one)).toEqual(["127.0.0.1", "nobody", "127.0.0.1"]);
    expect(await writers(other)).toEqual(["nobody", "nobody", "nobody"]);
    const attempt = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: '{"key":"k","value":""}',
    };
    for (const answer of await Promise.all([
      ask(one, "/protected/k", { method: "PUT" }),
      ask(one, "/moments/m", { method: "PUT" }),
      ask(one, "/rollbacks", attempt),
    ])) {
      expect(await answer.json()).toMatchObject({
        detail: refusals.olderMembers.text,
        outcome: "not-applied",
      });
    }
    expect(await (await ask(one, "/watchers/k")).json()).toMatchObject({ silent: [other.name] });
  } finally {
    await cluster.kill();
  }
});
