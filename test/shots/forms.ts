/** Screenshots of the states that all forms share: a rejected submission, an ended session, and a restart. */
import { clickRefused, clickThrough } from "../console/navigation";
import { send, signedIn, signIn } from "../console/signing-in";
import { GrpcClient } from "../tools/grpc-client";
import { startKeelson } from "../tools/server";
import { enableUsers, passwordOf } from "../tools/users";
import type { Camera } from "./camera";

export async function forms(camera: Camera): Promise<void> {
  let server = await startKeelson();
  const { url: origin, dataDir, port } = server;
  const page = await camera.browser.page([origin]);
  const confirm = () => clickThrough(page.locator("main button.primary"));
  try {
    const client = new GrpcClient(origin);
    await enableUsers(client, { ann: undefined });
    client.close();
    const root = await signedIn(origin, "root");
    await root.submit((await root.get("/ui/user?name=ann")).form("/ui/user/grant"), { role: "root" });
    const quota = (await root.get("/ui/space/quota?prefix=full/")).form("/ui/space/quota/set");
    await root.submit(quota, { bytes: "1" });
    await signIn(page, origin, "ann");

    await page.goto(`${origin}/ui/users/add`);
    await send(page, "Add user", { Name: "root", Password: passwordOf("root") }, clickRefused);
    await camera.take("forms-fields", page);
    await page.goto(`${origin}/ui/txn`);
    await page.fill("[name=success-0-key]", "full/a");
    await confirm();
    await confirm();
    await camera.take("forms-refused", page);

    await server.stop();
    server = await startKeelson({ dataDir, port });
    await confirm();
    await camera.take("forms-restarted", page);

    await page.goto(`${origin}/ui/label`);
    await page.fill("#name", "production");
    const change = (await root.get("/ui/user?name=ann")).form("/ui/user/password");
    await root.submit(change, { password: "changed", repeated: "changed" });
    await page.locator("#stale").waitFor();
    await camera.take("forms-session-ended", page);
    await confirm();
    await camera.take("forms-sign-in-again", page);
    await send(page, "Sign in", { User: "ann", Password: "changed" });
    await camera.take("forms-not-saved", page);
    await page.goto(`${origin}/ui/user/delete?name=ann`);
    await send(page, "Delete ann");
    await camera.take("forms-own-account", page);
  } finally {
    await page.context().close();
    await server.kill();
  }
}
