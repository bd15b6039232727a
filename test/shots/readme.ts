/**
 * The README's picture: the Overview of `keelson demo`, with the manual's host names. Take it on an idle machine,
 * because it shows latencies.
 */
import { DemoCluster } from "../../src/command/demo/cluster";
import { Workload } from "../../src/command/demo/workload";
import type { Camera } from "./camera";

/** Long enough for the sparklines to fill, and for the slow requests of the startup to leave the figures. */
const runningMs = 330_000;

export async function readme(camera: Camera): Promise<void> {
  const cluster = new DemoCluster([], process.env, ["db-1", "db-2", "db-3"]);
  const workload = new Workload(cluster, console.error);
  try {
    await cluster.start();
    await workload.start(true);
    await Bun.sleep(runningMs);
    const { url } = cluster.members[0]!;
    const page = await camera.browser.page([url]);
    await page.goto(url);
    await page.locator(".verdict-word").filter({ hasText: "Healthy" }).waitFor();
    await camera.picture("overview", page, 900, "light");
    await page.context().close();
  } finally {
    workload.stop();
    await cluster.remove();
  }
}
