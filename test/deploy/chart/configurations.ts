/** Releases with other security settings than the defaults. Each is installed, scaled, used and uninstalled. */
import { expect } from "bun:test";
import { join } from "node:path";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { issueCertificate } from "../../tools/kubernetes";
import { scratchDir } from "../../tools/server";
import type { Kubernetes } from "../kubernetes/kubelet";
import { createNamespace, eventually, Release } from "./release";

const options = { timeoutMs: 3_000 };

function put(client: GrpcClient): Promise<unknown> {
  return client.call("put", { key: Buffer.from("key") }, options).finally(() => client.close());
}

async function withRelease(
  kubernetes: Kubernetes,
  namespace: string,
  values: object,
  use: (release: Release) => Promise<void>,
): Promise<void> {
  const release = new Release(kubernetes, namespace);
  try {
    await createNamespace(kubernetes, namespace);
    const notes = await release.install({ replicas: 1, ...values });
    await release.upgrade({ replicas: 2 });
    await release.expectStatus(notes);
    await use(release);
    await release.helm(["uninstall", "db", "--wait"]);
  } catch (error) {
    throw release.explain(error);
  }
}

export function runWithoutSecurity(kubernetes: Kubernetes): Promise<void> {
  const values = { tls: { enabled: false }, auth: { enabled: false }, persistence: { enabled: false } };
  return withRelease(kubernetes, "open", { ...values, leaderPriority: [0, 5] }, async (release) => {
    await eventually(() => put(release.client("anyone")));
    await eventually(async () => {
      const metrics = await (await fetch(`http://${release.pods()[1]!.host!.address}:2381/metrics`)).text();
      expect(/^etcd_server_is_leader (.*)$/m.exec(metrics)?.[1]).toBe("1");
    });
  });
}

/** Also changes the root password and the names in the certificate, and installs again over the old volumes. */
export function runWithClientCertificates(kubernetes: Kubernetes): Promise<void> {
  const values = {
    tls: { clientCertAuth: true },
    auth: { users: [{ name: "admin", roles: ["root"], noPassword: true }] },
  };
  return withRelease(kubernetes, "mutual", values, async (release) => {
    const pki = scratchDir("pki");
    await Bun.write(join(pki, "ca.crt"), release.secret("ca")["tls.crt"]!);
    await Bun.write(join(pki, "ca.key"), release.secret("ca")["tls.key"]!);
    issueCertificate(pki, "admin", "admin", "extendedKeyUsage=clientAuth");
    const certificate = { certFile: join(pki, "admin.crt"), keyFile: join(pki, "admin.key") };
    await eventually(() => put(release.client("admin", certificate)));
    expect(await put(release.client("root")).catch(() => "rejected")).toBe("rejected");

    const rootPassword = "a new password";
    await release.upgrade({ auth: { rootPassword }, tls: { extraDnsNames: ["db.example"] } });
    const headers = { authorization: `Basic ${btoa(`root:${rootPassword}`)}` };
    const tls = { ca: await Bun.file(join(pki, "ca.crt")).text(), serverName: "db.example" };
    const read = () =>
      fetch(`https://${release.pods()[0]!.host!.address}:2382/api/v1/kv/key`, { headers, tls });
    expect((await read()).status).toBe(200);

    await release.helm(["uninstall", "db", "--wait"]);
    await release.untilReady(0);
    await release.install({
      ...values,
      replicas: 2,
      tls: { clientCertAuth: true, extraDnsNames: ["db.example"] },
    });
    expect((await read()).status).toBe(200);
  });
}
