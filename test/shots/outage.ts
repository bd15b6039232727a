/** A managed cluster that loses its quorum, and then all its data. */
import { readdirSync } from "node:fs";
import { parseFileName } from "../../src/destination/destination";
import { startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import type { Camera } from "./camera";

export async function outage(camera: Camera): Promise<void> {
  const backups = scratchDir("backups");
  const flags = ["--backup-schedule=1h", `--backup-to=${backups}`, `--prevent-empty-start=${backups}`];
  const cluster = await startManagedCluster({ size: 3, flags });
  const [first, second, third] = cluster.members;
  const page = await camera.browser.page([first!.clientUrl, second!.clientUrl]);
  try {
    await until("a backup exists", () =>
      readdirSync(backups).some((name) => parseFileName(name) !== undefined),
    );
    await Promise.all([cluster.wipe(second!), cluster.wipe(third!)]);
    await page.goto(first!.clientUrl);
    await page.getByText("cannot reach a leader (term").waitFor();
    await camera.take("outage-no-quorum", page);
    await first!.kill();
    await cluster.launch(first!);
    await cluster.launch(second!);
    await cluster.launch(third!);
    await waitsWith(second!, "are running without data");
    await camera.visit(page, second!.clientUrl, { "outage-empty-member": "/" });
    await camera.visit(page, first!.clientUrl, { "outage-members": "/ui/members" });
    await page.goto(first!.clientUrl);
    await page.click(".last-resort summary");
    await camera.take("outage-restarted", page);
    await Promise.all(cluster.members.map((member) => cluster.wipe(member)));
    await cluster.launch(first!);
    await waitsWith(first!, "unreachable");
    await camera.visit(page, first!.clientUrl, { "outage-alone": "/" });
    await Promise.all([cluster.launch(second!), cluster.launch(third!)]);
    await waitsWith(first!, "contains backups");
    await camera.visit(page, first!.clientUrl, { "outage-total-loss": "/" });
  } finally {
    await page.context().close();
    await cluster.kill();
  }
}
