/** A real API server and controller manager, with Keelson as their store. They use fixed ports, so they run isolated. */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { openSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { killAtExit } from "../../tools/children";
import type { Tool } from "../../tools/install";
import { apiServerTool, controllerManagerTool, issueCertificate } from "../../tools/kubernetes";
import { keelsonCommand } from "../../tools/server";
import { untilAnswered } from "../../tools/until";
import { gateway } from "../containers/network";
import { Api } from "./api";

const controllers = [
  "disruption-controller",
  "endpointslice-controller",
  "garbage-collector-controller",
  "job-controller",
  "persistentvolumeclaim-protection-controller",
  "serviceaccount-controller",
  "statefulset-controller",
];

export interface ControlPlane {
  readonly api: Api;
  readonly kubeconfig: string;
}

function start(directory: string, [program, ...args]: readonly string[], flags: string): ChildProcess {
  const log = openSync(join(directory, `${basename(program!)}.log`), "a");
  // Go's default spends a third of these programs' CPU time on collecting garbage.
  const env = { GOGC: "400" };
  const child = spawn(program!, [...args, ...flags.split(/\s+/)], {
    cwd: directory,
    env,
    stdio: ["ignore", log, log],
  });
  killAtExit(child);
  return child;
}

/** Does not wait until the API server is ready. Keeps its files and its log in `directory`. */
export function startApiServer(
  directory: string,
  storeUrl: string,
  port: number,
  flags: string,
): ControlPlane & { readonly child: ChildProcess } {
  const file = (name: string) => join(directory, name);
  issueCertificate(directory, "ca", "kubernetes-ca");
  issueCertificate(directory, "server", "kube-apiserver", "subjectAltName=IP:127.0.0.1");
  const token = randomBytes(16).toString("hex");
  writeFileSync(file("tokens.csv"), `${token},admin,admin,system:masters\n`, { mode: 0o600 });
  const url = `https://127.0.0.1:${port}`;
  const kubeconfig = {
    "current-context": "test",
    contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
    clusters: [{ name: "test", cluster: { server: url, "certificate-authority": file("ca.crt") } }],
    users: [{ name: "admin", user: { token } }],
  };
  writeFileSync(file("kubeconfig"), JSON.stringify(kubeconfig), { mode: 0o600 });

  const child = start(
    directory,
    [apiServerTool.ensure()],
    `--etcd-servers=${storeUrl} --bind-address=127.0.0.1 --secure-port=${port} ${flags}
     --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens.csv
     --service-account-key-file=server.key --service-account-signing-key-file=server.key --service-account-issuer=${url}
     --service-cluster-ip-range=10.96.0.0/24 --enable-priority-and-fairness=false --profiling=false`,
  );
  const api = new Api(url, token, readFileSync(file("ca.crt"), "utf8"));
  return { api, kubeconfig: file("kubeconfig"), child };
}

/** Starts a controller manager or a scheduler, and does not wait until it runs. `directory` is that of its API server. */
export function startComponent(directory: string, tool: Tool, flags: string): ChildProcess {
  return start(directory, [tool.ensure()], `--kubeconfig=kubeconfig --secure-port=0 ${flags}`.trim());
}

/** Keeps its files and logs in `directory`. The processes end with the isolated process. */
export async function startControlPlane(directory: string): Promise<ControlPlane> {
  start(directory, keelsonCommand(), "--data-dir=store");
  const { api, kubeconfig } = startApiServer(
    directory,
    "http://127.0.0.1:2379",
    6443,
    `--advertise-address=${gateway}`,
  );
  const exists = (what: string, path: string) =>
    untilAnswered(
      `${what} has started; see ${directory}`,
      async () => Boolean(await Bun.sleep(250).then(() => api.request("GET", path))),
      180_000,
    );
  await exists("the API server", "/api/v1/namespaces/default/services/kubernetes");
  startComponent(
    directory,
    controllerManagerTool,
    `--leader-elect=false --controllers=${controllers.join(",")}`,
  );
  await exists("the controller manager", "/api/v1/namespaces/default/serviceaccounts/default");
  return { api, kubeconfig };
}
