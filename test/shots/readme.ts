/**
 * The pictures of the README and of the console tour: `keelson demo`, with the manual's host names. Take them on an idle
 * machine, because the Overview shows latencies.
 */
import { DemoCluster } from "../../src/command/demo/cluster";
import { Workload } from "../../src/command/demo/workload";
import { RestoreClient } from "../tools/restores";
import type { Camera } from "./camera";

/** Long enough for the sparklines to fill, and for the slow requests of the startup to leave the figures. */
const runningMs = 330_000;

const deployment = "/registry/deployments/shop/checkout";

/** Makes the kind of change that one searches the history for. */
async function misconfigure(api: RestoreClient): Promise<void> {
  const value = (await api.values(deployment))[deployment]!;
  await api.put({ [deployment]: value.replace('"memory":"512Mi"', '"memory":"51Mi"') });
}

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
    await camera.picture("overview", page);
    await page.goto(`${url}/ui/keys?prefix=config/`);
    await camera.picture("keys", page);
    const api = new RestoreClient(url);
    await api.ok("PUT", "/moments/before-deploy", { prefix: "config/" });
    await api.put({ "config/log-level": "debug", "config/database/port": "5433" });
    await api.ok("DELETE", "/kv/config/database/host");
    const preview = (await api.open({ at: "before-deploy" })).replace("/previews", "/ui/restore");
    await page.goto(`${url}${preview}/copy?prefix=config/&newer=delete`);
    await camera.picture("restore", page);
    workload.stop();
    await misconfigure(api);
    await page.goto(`${url}/ui/key/history?k=${deployment}`);
    await camera.picture("history", page, { width: 1_440, height: 760 });
    await page.context().close();
  } finally {
    workload.stop();
    await cluster.remove();
  }
}
