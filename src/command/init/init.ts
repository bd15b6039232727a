/** The command `keelson init`: writes the deployment files, or installs the systemd service. */
import { resolve } from "node:path";
import { BadUsage } from "../../config/bad-usage";
import { BadValue, boolean, custom } from "../../config/flag-types";
import { shownArgument } from "../../config/secret-settings";
import { type DeploymentKind, deploymentFiles, deploymentKinds } from "../../deploy/files";
import type { TlsSetup } from "../../deploy/tls-lines";
import { connectionFlags, tokenFileFlag } from "../connection-flags";
import { command } from "../framework/command-line";
import { confirmFlags } from "../framework/confirm";
import { flag } from "../framework/flag";
import { quote } from "../framework/go-text";
import { printLines } from "../framework/output";
import { writeOutFlag } from "../framework/report";
import { DeploymentDirectory, type FileResult } from "./directory";
import { nextSteps } from "./next-steps";
import { makeComposeSecrets, makeLocalSecrets, makeSystemdSecrets } from "./secrets";

const secretMakers: Partial<Record<DeploymentKind, (directory: string, setup: TlsSetup) => FileResult[]>> = {
  compose: makeComposeSecrets,
  systemd: makeSystemdSecrets,
  local: makeLocalSecrets,
};

const kindsWithoutAlerts: ReadonlySet<DeploymentKind> = new Set(["systemd", "local", "kubeadm"]);

const remarks: Partial<Record<FileResult["status"], string>> = {
  kept: " (modified locally; to compare, run init with an empty directory)",
  obsolete: " (not used by this release; delete it)",
};

/** The URL is written into YAML and into Prometheus's templates, so it may contain none of their syntax. */
const origin = custom("url", (text) => {
  if (/^https?:\/\/(?:[\w.-]+|\[[\da-f:]+\])(?::\d+)?\/?$/i.test(text)) return text.replace(/\/$/, "");
  throw new BadValue("expected a URL without a path, such as https://keelson.example.com:2379");
});

export const initCommand = command({
  usage: "<helm|compose|systemd|local|monitoring|kubeadm> [args...]",
  details:
    "Writes files of one kind into the given directory: a Helm chart (helm), a Compose project (compose), a unit " +
    "(systemd), a three-member cluster for this machine (local), alert rules and a dashboard (monitoring), or a " +
    "script that migrates a control plane from etcd (kubeadm). " +
    "Secrets are generated for compose, systemd and local. Run the command again after " +
    "an upgrade to update the files. Files that you have modified are kept. " +
    "With --install, systemd takes no directory: the member that runs in the current directory, or a new one, becomes " +
    'a service with the server flags after "--". Run it again to apply changed settings or a new executable. ' +
    "Without --force, the exit code is 3 if a member that has data starts, but is not in sync yet.",
  examples: [
    "% systemd --install",
    "% systemd --install -- --auto-compaction-retention 1h",
    "% compose keelson",
    "% local cluster",
    "% monitoring rules --console-url https://db-1:2379",
    "% kubeadm migration",
  ],
  offers: [deploymentKinds, "file"],
  flags: {
    "console-url": flag(origin, "console URL for the runbook links of the alerts"),
    install: flag(boolean, "install and start the systemd service on this machine", {
      conflicts: ["console-url"],
    }),
    force: flag(boolean, "restart the member even if it is not safe to stop"),
    user: flag(connectionFlags.user.type, "user for that check, if the cluster does not use --secure"),
    "token-file": tokenFileFlag,
    ...confirmFlags,
    "write-out": writeOutFlag,
  },
  async run({ flags, line, arguments: [word, ...rest] }) {
    const kind = deploymentKinds.find((one) => one === word);
    if (kind === undefined) throw new BadUsage(`"${word}" is not one of ${deploymentKinds.join(", ")}`);
    if (flags.install === true) {
      if (kind !== "systemd" || (line.dashesAt ?? line.arguments.length) > 1)
        throw new BadUsage('expected "keelson init systemd --install [-- SERVER FLAGS]"');
      return (await import("./service/install")).installService(rest, flags);
    }
    const misplaced = ["force", "yes", "dry-run", "user", "token-file"].find(
      (name) => line.given(name) !== undefined,
    );
    if (misplaced !== undefined) throw new BadUsage(`--${misplaced} requires --install`);
    const [path, extra] = rest;
    if (path === undefined) throw new BadUsage("missing argument <directory>");
    if (extra !== undefined) throw new BadUsage(`unexpected argument ${quote(shownArgument(extra))}`);
    if (path === "") throw new BadUsage("the directory name is empty");
    if (kindsWithoutAlerts.has(kind) && flags.consoleUrl !== undefined)
      throw new BadUsage(`--console-url: ${kind} has no alert rules; pass it to "keelson init monitoring"`);
    if (kind === "local" && resolve(path).includes(","))
      throw new BadUsage(
        `${resolve(path)} contains a comma, which separates backup destinations; use another directory`,
      );
    const directory = new DeploymentDirectory(path, kind);
    const consoleUrl = flags.consoleUrl ?? directory.consoleUrl;
    const { setup } = directory;
    const files = [
      ...directory.write(deploymentFiles(kind, consoleUrl, resolve(path), setup), consoleUrl),
      ...(secretMakers[kind]?.(path, setup) ?? []),
    ];
    if (flags.writeOut === "json") return printLines([JSON.stringify({ directory: path, files })]);
    printLines([
      ...files.map(({ path: file, status }) => `${status.padEnd(10)}${file}${remarks[status] ?? ""}`),
      "",
      "Next steps:",
      ...nextSteps(kind, path, setup),
    ]);
  },
});
