/** A managed cluster: settled, paused with a repair that waits, and without a quorum. */
import { startManagedCluster, waitsWith } from "../tools/managed-cluster";
import type { Camera } from "./camera";

export async function managed(camera: Camera): Promise<void> {
  const cluster = await startManagedCluster({ size: 3 });
  const [first, second, third] = cluster.members;
  const origin = first!.clientUrl;
  const page = await camera.browser.page([origin]);
  try {
    await cluster.wipe(third!);
    await cluster.launch(third!);
    const ids = await cluster.voters();
    await camera.visit(page, origin, {
      "managed-members": "/ui/members",
      "managed-scale-down": "/ui/members/scale?size=1",
      "managed-scale-up": "/ui/members/scale?size=4",
      "managed-pause": "/ui/members/pause",
      "managed-remove": `/ui/members/${ids[third!.name]}/remove`,
      "managed-add": "/ui/members/add?name=db-4",
      "managed-replace-self": `/ui/members/${ids[first!.name]}/replace?name=db-4`,
    });
    const headers = { "content-type": "application/json" };
    await fetch(`${origin}/api/v1/managed/members/db-4?replaces=${third!.name}`, { method: "PUT", headers });
    await camera.visit(page, origin, {
      "managed-adding-members": "/ui/members",
      "managed-progress": `/ui/members/progress?add=db-4&remove=${third!.name}`,
      "managed-cancel": "/ui/members/cancel?name=db-4",
    });
    await fetch(`${origin}/api/v1/managed/members/db-4`, { method: "DELETE", headers });
    await fetch(`${origin}/api/v1/managed/pause`, { method: "POST", headers });
    await cluster.wipe(third!);
    await cluster.launch(third!);
    await waitsWith(third!, "paused");
    await Bun.sleep(4_000);
    await camera.visit(page, origin, {
      "managed-paused-members": "/ui/members",
      "managed-paused-overview": "/ui/",
      "managed-scale-degraded": "/ui/members/scale?size=2",
      "managed-remove-refused": `/ui/members/${ids[second!.name]}/remove`,
      "managed-finished": "/ui/members/progress?remove=db-4",
      "managed-resume": "/ui/members/resume",
      "managed-replace": `/ui/members/${ids[third!.name]}/replace`,
    });
    await second!.kill();
    await Bun.sleep(8_000);
    await camera.visit(page, origin, { "managed-no-quorum": "/ui/" });
  } finally {
    await page.context().close();
    await cluster.kill();
  }
}
