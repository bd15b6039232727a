/** The manual's steps for Helm: an upgrade from the last release with the feature level held, and its rollback. */
import { expect } from "bun:test";
import { join } from "node:path";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import { runToEnd } from "../../tools/install";
import { ensureReleased, lastRelease, releasedLevel } from "../../tools/released";
import { scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import type { Kubernetes } from "../kubernetes/kubelet";
import { chartDir } from "./helm";
import { createNamespace, eventually, Release, timeoutSeconds } from "./release";
import { Writer, writerPrefix } from "./writer";

export const releasedImageTag = `released-${lastRelease}`;

export async function runHeldUpgrade(kubernetes: Kubernetes): Promise<void> {
  const release = new Release(kubernetes, "held");
  const releasedChart = join(scratchDir("chart"), "keelson");
  runToEnd([ensureReleased(), "init", "helm", releasedChart]);
  const values = { backup: { to: ["/backups/db"], existingClaim: "backups" } };
  const run = (...words: string[]): Promise<string> =>
    eventually(async () => {
      const command = ["keelson", ...words, "--token-file=/etc/keelson/secrets/admin-token"];
      const { code, stdout, stderr } = await release.pods()[0]!.container!.exec(command);
      // The exit code of a status depends on the machine's speed.
      if (code !== 0 && (words[0] !== "status" || stdout === "")) throw new Error(stdout + stderr);
      return stdout;
    });
  const status = async () => JSON.parse(await run("status", "-w", "json")) as OverviewJson;
  let writer: Writer | undefined;
  const moreWrites = (count = writer!.acknowledged.length + 10) =>
    until("writes succeed", () => writer!.acknowledged.length >= count, timeoutSeconds * 1000);
  try {
    await createNamespace(kubernetes, release.namespace);
    const spec = { accessModes: ["ReadWriteMany"], resources: { requests: { storage: "1Gi" } } };
    await release.request("POST", "persistentvolumeclaims", { metadata: { name: "backups" }, spec });
    await release.helm(["install", "db", releasedChart, "--wait"], {
      ...values,
      image: { tag: releasedImageTag },
    });
    writer = new Writer(() => release.client("root"));
    await moreWrites();

    const secrets = (root: string, server: string) => [
      release.secret(root)["root-password"],
      ...["cluster", "ca", server, "peer-ca", "peer-tls"].map((one) => release.secret(one)),
    ];
    const before = secrets("users", "tls");
    await release.helm(["upgrade", "db", chartDir, "--wait"], { ...values, holdFeatureLevel: releasedLevel });
    expect(secrets("root", "server-tls")).toEqual(before);
    await eventually(async () => {
      const holds = (await status()).conditions!.filter(({ name }) => name === "feature-level");
      expect(holds.map(({ text }) => text)).toEqual(
        Array(3).fill(expect.stringContaining(`Holding the feature level at ${releasedLevel}`)),
      );
    });
    await moreWrites();
    const written = writer.acknowledged.length;
    await run("backup", "now");

    await release.helm(["rollback", "db", "--wait"]);
    await moreWrites();
    await writer.stop();
    expect(release.pods().map(({ pod }) => pod.spec.containers[0]!.image)).toEqual(
      Array(3).fill(`keelson:${releasedImageTag}`),
    );
    expect((await status()).featureLevel).toBe(releasedLevel);
    expect(await eventually(() => writer!.missing())).toEqual([]);
    const backups = join(kubernetes.kubelet.node.claimDirectory(release.namespace, "backups"), "db");
    const restored = join(scratchDir("restored"), "snapshot.db");
    runToEnd([ensureReleased(), "snapshot", "fetch", backups, restored]);
    const keys = runToEnd([ensureReleased(), "sql", restored, "SELECT key FROM keys"]);
    expect(keys.split(writerPrefix).length - 1).toBeGreaterThanOrEqual(written);
    await release.helm(["uninstall", "db"]);
  } catch (error) {
    await writer?.stop();
    throw release.explain(error);
  }
}
