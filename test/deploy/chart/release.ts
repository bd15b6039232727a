/** A release of the chart in its own namespace, which enforces the restricted Pod Security level. */
import { expect } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf } from "../../../src/base/errors";
import { GrpcClient } from "../../../src/client/grpc-client";
import type { ClientTls } from "../../../src/client/tls";
import { until } from "../../tools/until";
import type { Kubernetes } from "../kubernetes/kubelet";
import type { PodRunner } from "../kubernetes/pod-runner";
import { clusterDomain } from "../kubernetes/services";
import { chartDir, helm } from "./helm";

/** Only detects hangs. */
export const timeoutSeconds = 300;

export async function createNamespace({ api }: Kubernetes, name: string): Promise<void> {
  const labels = { "pod-security.kubernetes.io/enforce": "restricted" };
  await api.request("POST", "/api/v1/namespaces", { metadata: { name, labels } });
  // The API server rejects pods until a controller has created the service account.
  await eventually(() => api.request("GET", `/api/v1/namespaces/${name}/serviceaccounts/default`));
}

/** Repeats `attempt` until it resolves. After the timeout, rejects with its last error. */
export async function eventually<Result>(attempt: () => Promise<Result> | Result): Promise<Result> {
  const endMs = performance.now() + timeoutSeconds * 1000;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > endMs) throw error;
      await Bun.sleep(500);
    }
  }
}

export class Release {
  /** Of the StatefulSet. */
  readonly name = "db-keelson";

  constructor(
    readonly kubernetes: Kubernetes,
    readonly namespace: string,
  ) {}

  install(values: object): Promise<string> {
    return this.helm(["install", "db", chartDir, "--wait"], values);
  }

  /** Keeps the other values. */
  upgrade(values: object): Promise<string> {
    return this.helm(["upgrade", "db", chartDir, "--reset-then-reuse-values", "--wait"], values);
  }

  helm(args: readonly string[], values?: object): Promise<string> {
    const options = [`--namespace=${this.namespace}`, `--timeout=${timeoutSeconds}s`];
    return helm([...args, ...options], values, this.kubernetes.kubeconfig);
  }

  /** The pods of the members that exist now, in the order of their ordinals. */
  pods(): PodRunner[] {
    const { kubelet } = this.kubernetes;
    return Array.from(
      { length: 15 },
      (_, ordinal) => kubelet.runner(this.namespace, `${this.name}-${ordinal}`) ?? [],
    ).flat();
  }

  untilReady(size: number): Promise<void> {
    const isReady = () => this.pods().length === size && this.pods().every((pod) => pod.isReady);
    return until(`${size} pods are ready`, isReady, timeoutSeconds * 1000);
  }

  /** Runs the status command of the chart's notes. Its exit code depends on the machine's speed. */
  async expectStatus(notes: string): Promise<void> {
    const command = /exec \S+ -- (keelson status .*)/.exec(notes)![1]!.split(" ");
    const { stdout, stderr } = await this.pods()[0]!.container!.exec(command);
    expect(stdout + stderr).toContain(`intended size ${this.pods().length}`);
  }

  secret(suffix: string): Record<string, string> {
    return this.kubernetes.cache.data("secrets", this.namespace, `${this.name}-${suffix}`) ?? {};
  }

  /** Sends a request about this namespace to the API server. */
  request<Answer>(method: string, path: string, body?: object): Promise<Answer> {
    return this.kubernetes.api.request(method, `/api/v1/namespaces/${this.namespace}/${path}`, body);
  }

  /** Writes a key of a Secret into a file, and returns its path. */
  secretFile(suffix: string, key: string): string {
    const path = join(this.kubernetes.directory, `${this.namespace}_${suffix}_${key}`);
    writeFileSync(path, this.secret(suffix)[key]!, { mode: 0o600 });
    return path;
  }

  /** Connects to the client Service, with the CA and the password from the release's Secrets if it has them. */
  client(
    user: string,
    certificate: ClientTls = {},
    password = { ...this.secret("root"), ...this.secret("users") }[`${user}-password`],
  ): GrpcClient {
    const { clusterIP } = this.kubernetes.cache.services.get(`${this.namespace}/${this.name}`)!.spec;
    const serverName = `${this.name}.${this.namespace}.svc.${clusterDomain}`;
    const hasTls = "ca.crt" in this.secret("tls");
    return new GrpcClient({
      endpoints: [`${hasTls ? "https" : "http"}://${clusterIP}:2379`],
      tls: hasTls ? { caFile: this.secretFile("tls", "ca.crt"), serverName, ...certificate } : undefined,
      login: password === undefined ? undefined : { name: user, password },
    });
  }

  /** Adds the state and the last log lines of each pod to an error. */
  explain(error: unknown): Error {
    const runners = [...this.kubernetes.kubelet.runners.values()].filter(
      ({ pod }) => pod.metadata.namespace === this.namespace,
    );
    const newest = new Map(runners.map((runner) => [runner.logFile, runner]));
    const reports = Array.from(newest, ([logFile, { pod, isReady, exitCodes, waitingFor }]) => {
      const lines = existsSync(logFile) ? readFileSync(logFile, "utf8").trimEnd().split("\n").slice(-6) : [];
      const state = JSON.stringify({ isReady, exitCodes, waitingFor });
      return [`--- ${pod.metadata.name} ${state}`, ...lines.map((line) => line.slice(0, 400))].join("\n");
    });
    return new Error([messageOf(error), ...reports].join("\n"));
  }
}
