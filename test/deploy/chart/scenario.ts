/**
 * The life of one release while a client writes. Besides the injected failures, each step uses only `helm`. After each
 * step, all acknowledged writes must be there.
 */
import { expect } from "bun:test";
import { randomBytes } from "node:crypto";
import { statSync, writeFileSync } from "node:fs";
import { filesUnder } from "../../faults/disks";
import { startS3 } from "../../tools/s3";
import { until } from "../../tools/until";
import { gateway } from "../containers/network";
import { ignoreGone } from "../kubernetes/api";
import type { Kubernetes } from "../kubernetes/kubelet";
import type { PodRunner } from "../kubernetes/pod-runner";
import { forward } from "../kubernetes/services";
import { createNamespace, eventually, Release, timeoutSeconds } from "./release";
import { Writer, writerPrefix } from "./writer";

export const nextImageTag = "next";
const bucket = "s3://backups/db";
const s3Port = 9000;

export class Scenario {
  readonly release: Release;
  #writer: Writer | undefined;
  #size = 3;

  constructor(private readonly kubernetes: Kubernetes) {
    this.release = new Release(kubernetes, "scenario");
  }

  get writer(): Writer {
    return this.#writer!;
  }

  async install(): Promise<void> {
    const { release } = this;
    const { endpoint, accessKeyId, secretAccessKey } = (await startS3()).access;
    forward({ host: gateway, port: s3Port }, () => ({
      host: "127.0.0.1",
      port: Number(new URL(endpoint).port),
    }));
    await createNamespace(this.kubernetes, release.namespace);
    const stringData = { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey };
    await release.request("POST", "secrets", { metadata: { name: "s3" }, stringData });
    const notes = await release.install({
      auth: {
        roles: [{ name: "web", permissions: [{ prefix: writerPrefix, access: "readwrite" }] }],
        users: [{ name: "web", roles: ["web"] }],
      },
      backup: { to: [bucket], logInterval: "2s" },
      s3: { endpoint: `http://${gateway}:${s3Port}`, existingSecret: "s3" },
    });
    const stranger = release.client("stranger");
    await eventually(async () => {
      const answer = await stranger
        .call("range", { key: Buffer.from("a") }, { timeoutMs: 3_000 })
        .catch(String);
      expect(answer).toContain("user name is empty");
    }).finally(() => stranger.close());
    this.#writer = new Writer(() => release.client("web"));
    await release.expectStatus(notes);
  }

  /** Waits until all pods are ready voters and writes succeed. Then checks the acknowledged writes. */
  async settle(): Promise<void> {
    await this.release.untilReady(this.#size);
    const names = this.release.pods().map(({ pod }) => pod.metadata.name);
    await eventually(async () => expect([...(await this.#voters()).keys()].sort()).toEqual(names));
    await this.#untilWritten();
    expect(await eventually(() => this.writer.missing())).toEqual([]);
  }

  async killAllPods(): Promise<void> {
    const before = await this.#voters();
    await this.#destroy(this.release.pods());
    await this.settle();
    expect(await this.#voters()).toEqual(before);
  }

  deleteOneVolume(): Promise<void> {
    return this.#expectRepair(0, async (pod) => {
      await this.#deleteClaim(`data-${pod.pod.metadata.name}`);
      await this.#destroy([pod]);
    });
  }

  corruptOneDatabase(): Promise<void> {
    return this.#expectRepair(1, async ({ container, pod }) => {
      container!.kill("SIGKILL");
      await container!.finished;
      const volume = this.kubernetes.kubelet.node.claimDirectory(
        pod.metadata.namespace,
        `data-${pod.metadata.name}`,
      );
      const files = filesUnder(volume).filter(({ path }) => /state\.db(-wal)?$/.test(path));
      expect(files).not.toBeEmpty();
      for (const { path } of files) writeFileSync(path, randomBytes(statSync(path).size));
    });
  }

  scale(replicas: number): Promise<void> {
    return this.#expectResize(replicas, () => this.release.upgrade({ replicas }));
  }

  /** Returns to a revision that did not change the size, so that it was rendered without a pre-upgrade hook. */
  async scaleAndRollBack(replicas: number): Promise<void> {
    const size = this.#size;
    await this.#expectResize(size, () =>
      this.release.upgrade({ podDisruptionBudget: { maxUnavailable: 0 } }),
    );
    await this.scale(replicas);
    await this.#expectResize(size, () => this.release.helm(["rollback", "db", "--wait"]));
  }

  /** A failed hook must leave all pods, and the next upgrade must take back the size that it has set. */
  async failToScaleDown(): Promise<void> {
    const { release } = this;
    const voters = await this.#voters();
    const managed = async (action: string) => {
      const command = ["keelson", "managed", action, "--token-file=/etc/keelson/secrets/admin-token"];
      expect(await release.pods()[0]!.container!.exec(command)).toMatchObject({ code: 0 });
    };
    await this.#expectResize(this.#size, async () => {
      await eventually(() => managed("pause"));
      expect(await release.upgrade({ replicas: 1 }).catch(String)).toContain("pre-upgrade hooks failed");
      await release.upgrade({ replicas: this.#size });
      await eventually(() => managed("resume"));
    });
    expect(await this.#voters()).toEqual(voters);
  }

  async rollToNewBuild(): Promise<void> {
    const { release } = this;
    const [voters, old] = [await this.#voters(), release.pods()];
    let readyMin = this.#size;
    const sample = () =>
      (readyMin = Math.min(readyMin, release.pods().filter(({ isReady }) => isReady).length));
    const sampler = setInterval(sample, 20);
    await release.upgrade({ image: { tag: nextImageTag } }).finally(() => clearInterval(sampler));
    await this.settle();
    expect(readyMin).toBe(this.#size - 1);
    expect(release.pods().map(({ pod }) => pod.spec.containers[0]!.image)).toEqual(
      old.map(() => `keelson:${nextImageTag}`),
    );
    expect(old.map(({ exitCodes }) => exitCodes.at(-1))).toEqual(old.map(() => 0));
    expect(await this.#voters()).toEqual(voters);
  }

  /** Resolves to the number of writes that were lost because they were not archived yet. */
  async loseAllVolumesAndRestore(): Promise<number> {
    const { release, writer } = this;
    const archivedCount = writer.acknowledged.length;
    await this.#untilArchived(new Date().toISOString());
    await this.#untilWritten();
    for (const { metadata } of this.kubernetes.cache.claims.values())
      if (metadata.namespace === release.namespace) await this.#deleteClaim(metadata.name);
    await this.#destroy(release.pods());

    // The new pods must not form an empty cluster in the time that the operator needs to react.
    await eventually(async () => {
      const reasons = release
        .pods()
        .map(async ({ host }) => (await fetch(`http://${host!.address}:2381/readyz`)).text());
      expect(await Promise.all(reasons)).toEqual(
        Array(this.#size).fill(expect.stringContaining("the Helm value restoreFrom")),
      );
    });
    const before = [...writer.acknowledged];
    await release.upgrade({ restoreFrom: bucket });
    await this.#untilWritten();

    const lost = await eventually(() => writer.missing());
    const keptCount = before.length - lost.length;
    expect(lost).toEqual(before.slice(keptCount));
    expect(keptCount).toBeGreaterThanOrEqual(archivedCount);
    expect(writer.acknowledged[before.length]!.revision).toBeGreaterThan(
      before.at(-1)!.revision + 1_000_000n,
    );
    writer.acknowledged.splice(keptCount, lost.length);
    await this.settle();
    return lost.length;
  }

  async finish(): Promise<void> {
    await this.writer.stop();
    expect(await eventually(() => this.writer.missing())).toEqual([]);
  }

  /** The id of each voter, by name. */
  #voters(): Promise<Map<string, bigint>> {
    return eventually(async () => {
      const client = this.release.client("root");
      const list = client.call("memberList", { linearizable: true }, { timeoutMs: 3_000 });
      const { members } = await list.finally(() => client.close());
      expect(members.filter(({ isLearner }) => isLearner)).toEqual([]);
      return new Map(members.map(({ name, ID }) => [name, ID] as const).sort());
    });
  }

  #untilWritten(): Promise<void> {
    const count = this.writer.acknowledged.length + 10;
    return until("writes succeed", () => this.writer.acknowledged.length >= count, timeoutSeconds * 1000);
  }

  #untilArchived(time: string): Promise<void> {
    const { release } = this;
    const options = {
      headers: { authorization: `Bearer ${release.secret("cluster")["admin-token"]}` },
      tls: { ca: release.secret("tls")["ca.crt"]!, serverName: "localhost" },
    };
    return eventually(async () => {
      const response = await fetch(
        `https://${release.pods()[0]!.host!.address}:2379/api/v1/backups/status`,
        options,
      );
      const status = (await response.json()) as { destinations?: { archivedUntil?: string }[] };
      if ((status.destinations?.[0]?.archivedUntil ?? "") <= time)
        throw new Error(`not archived: ${JSON.stringify(status)}`);
    });
  }

  /** The claim disappears together with the pod that uses it. */
  async #deleteClaim(name: string): Promise<void> {
    await this.release.request("DELETE", `persistentvolumeclaims/${name}`);
  }

  /** Kills the processes at the same time, and deletes the pods. Their successors get new addresses. */
  async #destroy(pods: readonly PodRunner[]): Promise<void> {
    await Promise.all(pods.map((pod) => pod.terminate(0)));
    for (const { pod } of pods) {
      const options = { gracePeriodSeconds: 0, preconditions: { uid: pod.metadata.uid } };
      await this.release.request("DELETE", `pods/${pod.metadata.name}`, options).catch(ignoreGone);
    }
    await until("the pods are gone", () => !this.release.pods().some((pod) => pods.includes(pod)));
  }

  async #expectRepair(ordinal: number, damage: (pod: PodRunner) => Promise<void>): Promise<void> {
    const before = await this.#voters();
    await damage(this.release.pods()[ordinal]!);
    await this.settle();
    const replaced = [...(await this.#voters())].filter(([name, id]) => before.get(name) !== id);
    expect(replaced.map(([name]) => name)).toEqual([`${this.release.name}-${ordinal}`]);
  }

  /** The remaining pods must keep running, and the generated Secrets must stay the same. */
  async #expectResize(size: number, change: () => Promise<unknown>): Promise<void> {
    const { release } = this;
    const remaining = Math.min(size, this.#size);
    const unchanged = () => ({
      runs: release
        .pods()
        .slice(0, remaining)
        .map(({ pod, exitCodes }) => [pod.metadata.uid, exitCodes.length]),
      secrets: Bun.hash(
        JSON.stringify(
          ["cluster", "root", "users", "ca", "tls", "server-tls", "peer-ca", "peer-tls"].map((suffix) =>
            release.secret(suffix),
          ),
        ),
      ),
    });
    const before = unchanged();
    await change();
    this.#size = size;
    await this.settle();
    expect(unchanged()).toEqual(before);
  }
}
