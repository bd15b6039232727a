/** The pages of scheduled backups, with one destination that works and one that fails. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { backupStatus, put, setSchedule, untilArchived, untilEachDestination } from "../tools/backups";
import { RestoreClient } from "../tools/restores";
import { scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import type { Camera } from "./camera";

export async function backups(camera: Camera): Promise<void> {
  const server = await startKeelson();
  const { url } = server;
  const page = await camera.browser.page([url]);
  try {
    await camera.visit(page, url, { "backups-none": "/ui/backups" });
    const folder = scratchDir("backups");
    const broken = join(folder, "offsite");
    await setSchedule(url, {
      when: "3s",
      to: [join(folder, "local"), broken],
      logInterval: "1s",
      maxAge: "6s",
    });
    await put(url, "a", "1");
    await untilArchived(url);
    const { id } = await new RestoreClient(url).ok<{ id: string }>("POST", "/backups/verify");
    await new RestoreClient(url).resultOf(id);
    await camera.visit(page, url, {
      "backups-verification": `/ui/backups/verification?job=${id}&from=${join(folder, "local")}`,
    });
    rmSync(broken, { recursive: true });
    writeFileSync(broken, "");
    await until("the alarm", async () => (await backupStatus(url)).destinations[1]!.overdue);
    await camera.visit(page, url, {
      "backups-status": "/ui/backups",
      "backups-schedule": "/ui/backups/schedule",
      "backups-list": "/ui/backups/list",
      "backups-restore": `/ui/restore?from=${join(folder, "local")}`,
      "backups-restore-backup": "/ui/restore?source=backup",
      "backups-stop": "/ui/backups/stop",
    });
    const [from, recipients] = [join(folder, "local"), [generateIdentity().recipient]];
    await setSchedule(url, { when: "1h", to: [from], keep: "10", logInterval: "1s", recipients });
    await untilEachDestination(url, "an encrypted backup", (one) => "unencryptedBackups" in one);
    const api = new RestoreClient(url);
    const job = await api.ok<{ id: string }>("POST", "/backups/verify");
    await api.resultOf(job.id);
    await camera.visit(page, url, {
      "backups-encrypted-status": "/ui/backups",
      "backups-encrypted-schedule": "/ui/backups/schedule",
      "backups-encrypted-list": "/ui/backups/list",
      "backups-encrypted-verification": `/ui/backups/verification?job=${job.id}&from=${from}`,
      "backups-encrypted-download": `/ui/snapshots/${String((await api.run("/snapshots"))["name"])}`,
      "backups-encrypted-upload": "/ui/restore?source=file",
    });
  } finally {
    await page.context().close();
    await server.kill();
  }
}
