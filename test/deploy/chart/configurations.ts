/** Releases with other security settings than the defaults. Each is installed, scaled, used and uninstalled. */
import { expect } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../../src/base/crypto/age/keys";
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
  prepare?: (release: Release) => Promise<void>,
): Promise<void> {
  const release = new Release(kubernetes, namespace);
  try {
    await createNamespace(kubernetes, namespace);
    await prepare?.(release);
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
    // Kubernetes would reject the upgrade if the global class changed the claims.
    const global = { storageClass: "other" };
    await release.upgrade({ global, auth: { rootPassword }, tls: { extraDnsNames: ["db.example"] } });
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

/** One certificate serves clients and peers, so only the cluster secret tells them apart. Volumes and backups are encrypted. */
export function runWithExistingSecrets(kubernetes: Kubernetes): Promise<void> {
  const values = {
    tls: { existingSecret: "db-keelson-tls", peerExistingSecret: "db-keelson-tls" },
    auth: { existingSecret: "db-keelson-root" },
    clusterSecret: { existingSecret: "own" },
    backup: { to: ["/backups/db"], existingClaim: "backups", recipients: [generateIdentity().recipient] },
    encryption: { existingSecret: "master-key" },
    restoreIdentitySecret: "not-created-yet",
  };
  const prepare = async (release: Release): Promise<void> => {
    const pki = scratchDir("pki");
    const names = ["*.db-keelson-headless", "db-keelson"].map(
      (name) => `DNS:${name}.existing.svc.cluster.local`,
    );
    issueCertificate(pki, "ca", "company");
    issueCertificate(
      pki,
      "tls",
      "db",
      "extendedKeyUsage=serverAuth,clientAuth",
      `subjectAltName=${names.join()}`,
    );
    const random = () => randomBytes(16).toString("hex");
    const secrets = {
      "db-keelson-tls": Object.fromEntries(
        ["tls.crt", "tls.key", "ca.crt"].map((name) => [name, readFileSync(join(pki, name), "utf8")]),
      ),
      "db-keelson-root": { "root-password": random() },
      "master-key": { "master-key": random() + random() },
      own: { "cluster-secret": random(), "admin-token": random() },
    };
    for (const [name, stringData] of Object.entries(secrets))
      await release.request("POST", "secrets", { metadata: { name }, stringData });
    const spec = { accessModes: ["ReadWriteMany"], resources: { requests: { storage: "1Gi" } } };
    await release.request("POST", "persistentvolumeclaims", { metadata: { name: "backups" }, spec });
  };
  const use = async (release: Release): Promise<void> => {
    await eventually(() => put(release.client("root")));
    const folder = join(kubernetes.kubelet.node.claimDirectory(release.namespace, "backups"), "db");
    await eventually(() => expect(readdirSync(folder)).toContainEqual(expect.stringMatching(/\.json$/)));
    const backup = readdirSync(folder).find((name) => name.endsWith(".db"))!;
    expect(readFileSync(join(folder, backup), "latin1")).toStartWith("age-encryption.org");
    const metrics = await (await fetch(`http://${release.pods()[1]!.host!.address}:2381/metrics`)).text();
    expect(metrics).toContain("keelson_encryption_master_key_info{");
  };
  return withRelease(kubernetes, "existing", values, use, prepare);
}
