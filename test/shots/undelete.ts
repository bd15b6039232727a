/** The pages of an undelete, from the list of deletions to the result. */
import { compactAll, loseNamespace, remove, takeAddress } from "../console/deleting";
import { visit } from "../console/navigation";
import { follow, send } from "../console/signing-in";
import { untilCaughtUp } from "../compat/standby/support";
import { RestoreClient } from "../tools/restores";
import { startKeelson } from "../tools/server";
import type { Camera } from "./camera";

export async function undelete(camera: Camera): Promise<void> {
  const server = await startKeelson();
  const standby = await startKeelson({ flags: [`--standby-of=${server.url}`], readyWhen: "serving" });
  const api = new RestoreClient(server.url);
  const page = await camera.browser.page([server.url, standby.url]);
  const listPath = "/ui/restore?source=deletion&wait";
  const previewShop = async (origin: string): Promise<void> => {
    await visit(page, origin + listPath);
    await send(page, "Find deletion", { Name: "shop" });
    await page.getByText("Preview: undelete").waitFor();
  };
  try {
    await compactAll(api);
    await untilCaughtUp(standby);
    await camera.visit(page, server.url, { "undelete-empty": listPath });
    const encrypted = "/registry/namespaces/vault";
    await api.put({
      "app/orders/1": "open",
      "app/orders/2": "paid",
      [encodeURIComponent(encrypted)]: "k8s:enc:",
    });
    await api.ok("DELETE", "/keys?prefix=app/orders/");
    await remove(api, encrypted);
    await loseNamespace(api, "shop");
    await takeAddress(api);
    await camera.visit(page, server.url, { "undelete-start": "/ui/restore" });
    await visit(page, server.url + listPath);
    await camera.take("undelete-list", page);
    await follow(page, "Choose a time");
    await camera.take("undelete-time", page);
    await visit(page, server.url + listPath);
    await send(page, "Find deletion", { Name: "shops" });
    await page.getByText("The search failed").waitFor();
    await camera.take("undelete-failed", page);
    await untilCaughtUp(standby);
    await previewShop(standby.url);
    await camera.take("undelete-standby", page);
    await previewShop(server.url);
    await camera.take("undelete-preview", page);
    await send(page, "Recreate 3 keys");
    await page.getByText("3 keys recreated").waitFor();
    await camera.take("undelete-result", page);
    await camera.visit(page, server.url, { "undelete-recreated": listPath });
    await api.put({ "app/orders/tmp": "1" });
    await remove(api, "app/orders/tmp");
    await send(page, "Find deletion", { Type: "Prefix", Name: "app/orders/" });
    await page.getByText("is not included").waitFor();
    await camera.take("undelete-earlier", page);
    await camera.visit(page, server.url, {
      "undelete-lost": page.url().slice(server.url.length).replace("/undelete?", "0/progress?job=1&"),
    });
  } finally {
    await page.context().close();
    await Promise.all([server.kill(), standby.kill()]);
  }
}
