/** A healthy cluster with warnings: a slow disk, no backup, and an even number of voting members. */
import { join } from "node:path";
import { slowSyncs } from "../faults/disks";
import { workSteadily } from "../tools/busy-registry";
import { startCluster } from "../tools/cluster";
import { scratchDir } from "../tools/server";
import type { Camera } from "./camera";

export async function warnings(camera: Camera): Promise<void> {
  const wrapper = slowSyncs(40, join(scratchDir("strace"), "output"));
  const cluster = await startCluster({
    size: 4,
    kind: "keelson",
    name: (at) => `n${at + 1}`,
    firstStart: ({ name }) => (name === "n2" ? { wrapper } : {}),
  });
  const origin = cluster.members[0]!.clientUrl;
  const page = await camera.browser.page([origin]);
  const stop = workSteadily(origin);
  try {
    await page.goto(`${origin}/ui/`);
    await page.locator(".vitals .state.warn").waitFor();
    await camera.take("warnings-overview", page);
  } finally {
    await stop();
    await page.context().close();
    await cluster.kill();
  }
}
