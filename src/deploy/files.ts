/** Reads the deployment files, from this folder or from the executable. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonVersion } from "../base/version";
import { tlsLines, type TlsSetup } from "./tls-lines";

/** Each is a folder here, which `release/compile.ts` embeds. */
export const deploymentKinds = ["helm", "compose", "systemd", "local", "monitoring", "kubeadm"] as const;
export type DeploymentKind = (typeof deploymentKinds)[number];

/** The console that the alert rules link to, unless another is given. */
export const defaultConsoleUrl = "https://127.0.0.1:2379";

type File = readonly [path: string, text: string];

/** Skips symbolic links, which neither npm nor the executable would contain. */
function readFolder(folder: string): File[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry): File[] => {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return readFolder(path).map(([name, text]) => [`${entry.name}/${name}`, text]);
    return entry.isFile() ? [[entry.name, readFileSync(path, "utf8")]] : [];
  });
}

function filesOf(kind: DeploymentKind): File[] {
  return readFolder(join(import.meta.dir, kind));
}

/** Returns the texts to write, by relative path in sorted order. `directory` is the absolute path of their destination. */
export function deploymentFiles(
  kind: DeploymentKind,
  consoleUrl = defaultConsoleUrl,
  directory = ".",
  setup: TlsSetup = "secure",
): Map<string, string> {
  const monitoring = filesOf("monitoring").map(([path, text]): File => [
    path,
    text.replaceAll(defaultConsoleUrl, () => consoleUrl),
  ]);
  const under = (folder: string, files: readonly File[]): File[] =>
    files.map(([path, text]) => [`${folder}/${path}`, text]);
  const withTls = (own: keyof typeof tlsLines): File[] =>
    filesOf(own).map(([path, text]) => [path, text.replace("# @TLS@", tlsLines[own][setup])]);
  const withoutScrapeConfig = monitoring.filter(([path]) => path !== "prometheus.yml");
  const files = {
    helm: () => [...filesOf("helm"), ...under("files", withoutScrapeConfig)],
    compose: () => [...filesOf("compose"), ...under("monitoring", monitoring)],
    systemd: () => withTls("systemd"),
    // The placeholder is inside double quotes, where YAML has JSON's escapes.
    local: () =>
      withTls("local").map(([path, text]): File => [
        path,
        text.replaceAll("@DIRECTORY@", () => JSON.stringify(directory).slice(1, -1)),
      ]),
    monitoring: () => monitoring,
    kubeadm: () => filesOf("kubeadm"),
  }[kind]();
  return new Map(
    files
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([path, text]) => [path, text.replaceAll("@VERSION@", keelsonVersion)]),
  );
}
