/** The pages of a restore, from the choice of a source to the result. */
import { follow, send } from "../console/signing-in";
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
    const { name } = await api.run("/snapshots");
    await api.put({ "shop/config": "replicas: 0\nregion: eu\n", "shop/prices/coffee": "5" });
    await api.ok("DELETE", "/kv/flags/dark");
    const preview = await api.open();
    const opened = preview.replace("/previews", "/ui/restore");
    await camera.visit(page, server.url, {
      "restore-snapshots": "/ui/snapshots",
      "restore-snapshot": `/ui/snapshots/${String(name)}`,
      "restore-snapshot-delete": `/ui/snapshots/${String(name)}/delete`,
      "restore-choose": "/ui/restore",
      "restore-choose-point": "/ui/restore?source=point",
      "restore-choose-snapshot": "/ui/restore?source=snapshot",
      "restore-compare": opened,
      "restore-key": `${opened}/key?k=shop/config`,
      "restore-copy": `${opened}/copy?prefix=shop/`,
      "restore-replace": `${opened}/replace`,
    });
    const past = (await api.open({ at: "5" })).replace("/previews", "/ui/restore");
    await camera.visit(page, server.url, {
      "restore-history": past,
      "restore-history-copy": `${past}/copy?newer=delete`,
    });
    await page.goto(`${server.url}/ui/protected`);
    await send(page, "Protect prefix", { Prefix: "shop/prices/" });
    await camera.visit(page, server.url, { "restore-blocked": `${opened}/copy?newer=delete` });
    const { id } = await api.ok<{ id: string }>("POST", `${preview}/copy`, {
      prefix: "shop/",
      revision: "5",
    });
    await api.resultOf(id);
    await camera.visit(page, server.url, { "restore-copied": `${opened}/progress?job=${id}` });
    const typed = { 'Type "replace" to confirm': "replace" };
    await page.goto(`${server.url}${opened}/replace`);
    await send(page, "Replace the whole store", typed);
    await page.getByText("The whole store was restored").waitFor();
    await camera.take("restore-replaced", page);
    await send(page, "Preview undo");
    await page.getByText("Preview: undo").waitFor();
    await camera.take("restore-undo", page);
    await send(page, "Undo the restore", typed);
    await page.getByText("The restore was undone").waitFor();
    await page.goto(`${server.url}/ui/restore`);
    await page.getByText("Open previews").click();
    await camera.take("restore-undone", page);
    await follow(page, "Discard the previous state");
    await camera.take("restore-discard", page);
  } finally {
    await page.context().close();
    await server.kill();
  }
}
