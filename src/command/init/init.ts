/** The command `keelson init`: writes the deployment files. */
import { BadUsage } from "../../config/bad-usage";
import { BadValue, custom } from "../../config/flag-types";
import { type DeploymentKind, deploymentFiles, deploymentKinds } from "../../deploy/files";
import { command } from "../framework/command-line";
import { flag } from "../framework/flag";
import { printLines } from "../framework/output";
import { writeOutFlag } from "../framework/report";
import { DeploymentDirectory, type FileResult } from "./directory";
import { nextSteps } from "./next-steps";
import { makeComposeSecrets, makeSystemdSecrets } from "./secrets";

const secretMakers: Partial<Record<DeploymentKind, (directory: string) => FileResult[]>> = {
  compose: makeComposeSecrets,
  systemd: makeSystemdSecrets,
};

const remarks: Partial<Record<FileResult["status"], string>> = {
  kept: " (has your changes; to compare, run init into an empty directory)",
  obsolete: " (not used by this release; delete it)",
};

/** The URL is written into YAML and into Prometheus's templates, so it may contain none of their syntax. */
const origin = custom("url", (text) => {
  if (/^https?:\/\/(?:[\w.-]+|\[[\da-f:]+\])(?::\d+)?\/?$/i.test(text)) return text.replace(/\/$/, "");
  throw new BadValue("expected a URL without a path, such as https://keelson.example.com:2379");
});

export const initCommand = command({
  usage: "<helm|compose|systemd|monitoring> <directory>",
  details:
    "Writes a Helm chart, a Compose project, a systemd unit, or alert rules and a dashboard. For Compose and systemd " +
    "it also generates the secrets. Run it again after an upgrade: it updates the files that you have not changed, " +
    "and keeps all others.",
  examples: ["% compose keelson", "% monitoring rules --console-url https://keelson-1:2379"],
  offers: [deploymentKinds, "file"],
  flags: {
    "console-url": flag(origin, "the console whose manual the alerts link to"),
    "write-out": writeOutFlag,
  },
  run({ flags, arguments: [word, path] }) {
    const kind = deploymentKinds.find((one) => one === word);
    if (kind === undefined) throw new BadUsage(`"${word}" is not one of ${deploymentKinds.join(", ")}`);
    if (path === "") throw new BadUsage("the directory name is empty");
    if (kind === "systemd" && flags.consoleUrl !== undefined)
      throw new BadUsage('--console-url: systemd has no alert rules; pass it to "keelson init monitoring"');
    const directory = new DeploymentDirectory(path, kind);
    const consoleUrl = flags.consoleUrl ?? directory.consoleUrl;
    const files = [
      ...directory.write(deploymentFiles(kind, consoleUrl), consoleUrl),
      ...(secretMakers[kind]?.(path) ?? []),
    ];
    if (flags.writeOut === "json") return printLines([JSON.stringify({ directory: path, files })]);
    printLines([
      ...files.map(({ path: file, status }) => `${status.padEnd(10)}${file}${remarks[status] ?? ""}`),
      "",
      "Next steps:",
      ...nextSteps(kind, path),
    ]);
  },
});
