/** Restores and recoveries leave no difference in the stored state, also between members with different flags. */
import { expect, test } from "bun:test";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { put } from "../tools/backups";
import { startCluster } from "../tools/cluster";
import { runToEnd } from "../tools/install";
import { RestoreClient } from "../tools/restores";
import { keelsonCommand, scratchDir } from "../tools/server";
import { storedStates, untilStoredStateVerified } from "../tools/stored-state";
import { until } from "../tools/until";

test("members agree after separate offline restores, an online restore that one misses, and a forced recovery", async () => {
  const cluster = await startCluster({ size: 3, kind: "keelson" });
  try {
    const { members } = cluster;
    const [first, last] = [members[0]!, members[2]!];
    const url = first.clientUrl;
    const keelson = (words: string) => runToEnd([...keelsonCommand(), ...words.split(" ")]);
    const file = join(scratchDir("stored-state"), "snapshot.db");
    await untilStoredStateVerified(url, 3);
    for (let at = 0; at < 20; at++) await put(url, `k${at % 5}`, "value ".repeat(200));
    for (const words of [
      "lease grant 3600",
      "user add a:pw",
      "role add r",
      "compact 10",
      `snapshot save ${file}`,
    ])
      keelson(`ctl --endpoints ${url} ${words}`);
    await cluster.stop();

    const founders = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    for (const { name, peerUrl, dataDir } of members) {
      rmSync(dataDir, { recursive: true });
      keelson(
        `snapshot restore ${file} --name=${name} --data-dir=${dataDir} --initial-cluster=${founders} ` +
          `--initial-advertise-peer-urls=${peerUrl}`,
      );
    }
    await Promise.all(
      members.map((member) => member.start({ flags: member === last ? ["--compression=false"] : [] })),
    );
    await untilStoredStateVerified(url, 3);

    const api = new RestoreClient(url);
    await api.run("/snapshots");
    await last.stop();
    await put(url, "later", "value");
    await api.run(`${await api.open()}/restore`, { withUsers: true });
    await last.start();
    await untilStoredStateVerified(url, 3);

    await cluster.stop();
    await first.start({ flags: ["--force-new-cluster"] });
    await until("it is alone", async () => (await storedStates(url)).length === 1);
    const joiner = await cluster.newMember();
    await joiner.start({
      begin: [`--name=${joiner.name}`, `--initial-advertise-peer-urls=${joiner.peerUrl}`, `--join=${url}`],
    });
    await untilStoredStateVerified(url, 2);
    for (const { server } of members) expect(server!.log()).not.toContain("stored state differs");
  } finally {
    await cluster.kill();
  }
});
