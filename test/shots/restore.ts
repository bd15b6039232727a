/** The pages of a restore, from the comparison to the confirmation. */
import { follow } from "../console/signing-in";
import { RestoreClient } from "../tools/restores";
import { startKeelson } from "../tools/server";
import type { Camera } from "./camera";

export async function restore(camera: Camera): Promise<void> {
  const server = await startKeelson();
  const api = new RestoreClient(server.url);
  const page = await camera.browser.page([server.url]);
  try {
    await api.put({
      "shop/config": "replicas: 3\nregion: eu\n",
      "shop/prices/tea": "4",
      "flags/dark": "on",
      motd: "hello",
    });
    await api.run("/snapshots");
    await api.put({ "shop/config": "replicas: 0\nregion: eu\n", "shop/prices/coffee": "5" });
    await api.ok("DELETE", "/kv/flags/dark");
    const preview = await api.open();
    const opened = preview.replace("/previews", "/ui/restore");
    await camera.visit(page, server.url, {
      "restore-snapshots": "/ui/snapshots",
      "restore-compare": opened,
      "restore-key": `${opened}/key?k=shop/config`,
      "restore-copy": `${opened}/copy?prefix=shop/`,
      "restore-replace": `${opened}/replace`,
    });
    const past = (await api.open({ at: "5" })).replace("/previews", "/ui/restore");
    await camera.visit(page, server.url, { "restore-history": past, "restore-history-copy": `${past}/copy` });
    const { id } = await api.ok<{ id: string }>("POST", `${preview}/copy`, {
      prefix: "shop/",
      revision: "5",
    });
    await api.resultOf(id);
    await api.run(`${preview}/restore`, { withUsers: false });
    await camera.visit(page, server.url, {
      "restore-copied": `${opened}/progress?job=${id}`,
      "restore-choose": "/ui/restore",
      "restore-choose-snapshot": "/ui/restore?source=snapshot",
    });
    await page.goto(`${server.url}/ui/restore`);
    await follow(page, "Confirm the restore");
    await camera.take("restore-confirm", page);
  } finally {
    await page.context().close();
    await server.kill();
  }
}
