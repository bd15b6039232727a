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
    });
    await fetch(`${origin}/api/v1/managed/pause`, {
      method: "POST",
      headers: { "content-type": "application/json" },
    });
    await cluster.wipe(third!);
    await cluster.launch(third!);
    await waitsWith(third!, "paused");
    await Bun.sleep(4_000);
    await camera.visit(page, origin, {
      "managed-paused-members": "/ui/members",
      "managed-paused-overview": "/ui/",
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
