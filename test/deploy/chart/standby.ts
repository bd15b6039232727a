/** One release is the standby of another, which requires a client certificate and a password. */
import { expect } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { issueCertificate } from "../../tools/kubernetes";
import { manualBlock } from "../../tools/manual";
import { scratchDir } from "../../tools/server";
import type { Kubernetes } from "../kubernetes/kubelet";
import { createNamespace, eventually, Release } from "./release";

/** Returns the data of the standby's Secret. */
async function startSource(source: Release): Promise<Record<string, string>> {
  await source.install({ replicas: 1, tls: { clientCertAuth: true }, auth: { rootPassword: "of-source" } });
  const pki = scratchDir("pki");
  await Bun.write(join(pki, "ca.crt"), source.secret("ca")["tls.crt"]!);
  await Bun.write(join(pki, "ca.key"), source.secret("ca")["tls.key"]!);
  issueCertificate(pki, "tls", "standby", "extendedKeyUsage=clientAuth");
  const client = source.client("root", { certFile: join(pki, "tls.crt"), keyFile: join(pki, "tls.key") });
  const request = { key: Buffer.from("greeting"), value: Buffer.from("hello") };
  await eventually(() => client.call("put", request, { timeoutMs: 3_000 })).finally(() => client.close());
  const files = ["ca.crt", "tls.crt", "tls.key"].map(
    (name) => [name, readFileSync(join(pki, name), "utf8")] as const,
  );
  return { ...Object.fromEntries(files), password: "of-source" };
}

export async function runStandby(kubernetes: Kubernetes): Promise<void> {
  const [source, release] = [new Release(kubernetes, "source"), new Release(kubernetes, "standby")];
  const run = async (command: string): Promise<string> => {
    const { stdout, stderr } = await release.pods()[0]!.container!.exec(command.split(" "));
    return stdout + stderr;
  };
  const { standby } = parse(manualBlock("helm standby values")) as { standby: object };
  const endpoints = ["https://db-keelson.source.svc.cluster.local:2379"];
  try {
    for (const { namespace } of [source, release]) await createNamespace(kubernetes, namespace);
    // The pods become ready, and can be scaled, while neither the source nor the Secret exists.
    const notes = await release.install({
      replicas: 1,
      auth: { rootPassword: "own" },
      standby: { ...standby, endpoints, user: "root", passwordSecret: "source" },
    });
    expect(notes).toContain(`read-only standby of ${endpoints[0]}`);
    await eventually(async () => {
      const metrics = await (await fetch(`http://${release.pods()[0]!.host!.address}:2381/metrics`)).text();
      expect(metrics).toContain('keelson_condition{name="standby",state="failed"} 1');
    });
    await release.upgrade({ replicas: 2 });

    await release.request("POST", "secrets", {
      metadata: { name: "source" },
      stringData: await startSource(source),
    });
    await eventually(async () =>
      expect(await run("keelson ctl --user root:of-source get greeting")).toBe("greeting\nhello\n"),
    );
    expect(await run("keelson ctl --user root:of-source put a b")).toContain("standby");
    await release.expectStatus(notes);

    await source.helm(["uninstall", "db", "--wait"]);
    const promote = manualBlock("helm standby promotion").split(" -- ")[1]!.trim();
    expect(await run(`${promote} --password of-source --yes`)).toContain("now accepts writes");
    await release.request("DELETE", "secrets/source");
    await release.upgrade({ logLevel: "warn" });
    await eventually(async () => expect(await run("keelson ctl --user root:of-source put a b")).toBe("OK\n"));
    expect(await run("keelson ctl --user root:of-source get greeting")).toBe("greeting\nhello\n");
    await release.helm(["uninstall", "db", "--wait"]);
  } catch (error) {
    throw release.explain(error);
  }
}
