/** Rolling upgrades and rollbacks that change who has access. */
import { expect } from "bun:test";
import type { GrpcClient } from "../../../src/client/grpc-client";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import type { Kubernetes } from "../kubernetes/kubelet";
import { chartDir } from "./helm";
import { createNamespace, eventually, Release } from "./release";

/** These values make the five rolling restarts faster and more reliable. */
const common = { tls: { enabled: false }, extraArgs: ["--bcrypt-cost=4", "--election-timeout=3000"] };

const withUsers = (...names: string[]) => ({
  auth: {
    roles: [{ name: "writer", permissions: [{ key: "key", access: "readwrite" }] }],
    users: names.map((name) => ({ name, roles: ["writer"] })),
  },
});

const expectWrite = (client: GrpcClient, outcome: string): Promise<void> =>
  eventually(async () => {
    const put = client.call("put", { key: Buffer.from("key") }, { timeoutMs: 3_000 });
    expect(await put.then(() => "accepted", String)).toContain(outcome);
  }).finally(() => client.close());

/** Waits until every pod reports that the cluster matches the pod's setup file. */
function untilApplied(release: Release): Promise<void> {
  return eventually(async () => {
    const command = ["keelson", "status", "-w", "json", "--token-file=/etc/keelson/secrets/admin-token"];
    const { stdout } = await release.pods()[0]!.container!.exec(command);
    const { conditions = [] } = JSON.parse(stdout) as OverviewJson;
    expect(conditions.filter(({ name }) => name === "setup-file").map(({ text }) => text)).toEqual(
      Array(3).fill("The setup file is applied."),
    );
  });
}

export async function runAccessChanges(kubernetes: Kubernetes): Promise<void> {
  const release = new Release(kubernetes, "access");
  const roll = async (args: readonly string[], values?: object): Promise<string> => {
    const output = await release.helm([...args, "--wait"], values);
    await untilApplied(release);
    return output;
  };
  const upgrade = (values: object) => roll(["upgrade", "db", chartDir], { ...common, ...values });
  try {
    await createNamespace(kubernetes, release.namespace);
    await release.install({ ...common, auth: { enabled: false } });
    await expectWrite(release.client("stranger"), "accepted");

    await upgrade(withUsers("web", "batch"));
    await expectWrite(release.client("stranger"), "user name is empty");
    const password = release.secret("users")["batch-password"]!;
    const asBatch = () => release.client("batch", {}, password);
    await expectWrite(asBatch(), "accepted");

    expect(await upgrade(withUsers("web"))).toContain("no longer list these users: batch.");
    await expectWrite(asBatch(), "authentication failed");
    await expectWrite(release.client("web"), "accepted");
    await roll(["rollback", "db"]);
    await expectWrite(asBatch(), "accepted");

    // With these values, the setup file has nothing to list.
    expect(await upgrade({ auth: { enabled: false } })).toContain("does not disable authentication");
    await expectWrite(asBatch(), "authentication failed");
    await expectWrite(release.client("stranger"), "user name is empty");
    await eventually(() => {
      const root = release.client("root");
      return root.call("authDisable", {}, { timeoutMs: 3_000 }).finally(() => root.close());
    });
    await expectWrite(release.client("stranger"), "accepted");
    await roll(["rollback", "db"]);
    await expectWrite(release.client("stranger"), "user name is empty");
    await expectWrite(asBatch(), "accepted");
    await release.helm(["uninstall", "db"]);
  } catch (error) {
    throw release.explain(error);
  }
}
