/** The command `keelson apply`: its flags and output. */
import { printableJson } from "../../base/text/printable-json";
import { BadUsage } from "../../config/bad-usage";
import { boolean } from "../../config/flag-types";
import type { ApplyJson } from "../../rest/operations/apply";
import { detailText, objectText } from "../../service/setup/diff";
import { type Setup, setupWarnings } from "../../service/setup/setup";
import { openSetupFile, parseSetupFile, setupBytesMax } from "../../service/setup/setup-file";
import { command } from "../framework/command-line";
import { file, flag } from "../framework/flag";
import { readRest } from "../framework/input";
import { paint, print, type Style } from "../framework/output";
import { writeOutFlag } from "../framework/report";
import { remoteFlags } from "../inspect/remote";
import { counted, safe } from "../inspect/screen";
import { sendSetup } from "./send";

const signs = { create: "+", update: "~", delete: "-" } as const;
const styles: Readonly<Record<string, Style>> = { "+": "green", "~": "yellow", "-": "red" };
const unlistedShownMax = 5;

export const applyCommand = command({
  details:
    "Updates users, roles, protected prefixes, quotas, the backup schedule and authentication to match a YAML file, and prints the changes. " +
    "The changes are applied atomically. Exit code: 0 success, 1 failure, 2 invalid file or usage.",
  notes: `File:
  authentication: true
  roles:
    - name: web
      permissions: [{prefix: web/, access: readwrite}]
  users:
    - {name: root, passwordFile: root.password}
    - {name: web, passwordEnv: WEB_PASSWORD, roles: [web]}
  protectedPrefixes: [web/]
  quotas: [{prefix: web/, bytes: 500MB}]
  backup: {schedule: 1h, to: [s3://bucket/prefix]}`,
  examples: ["% -f apply.yaml --dry-run", "% -f apply.yaml", "% -f apply.yaml --prune -w json"],
  flags: {
    file: flag(file, "YAML file to apply, or - for standard input", { short: "f", isRequired: true }),
    "dry-run": flag(boolean, "print the changes without applying them"),
    prune: flag(
      boolean,
      "delete users, roles, issuers, protected prefixes and quotas that are not listed in their section of the " +
        "file (root is never deleted)",
    ),
    ...remoteFlags,
    "write-out": writeOutFlag,
    "command-timeout": {
      ...remoteFlags["command-timeout"],
      help: "request timeout (default 30s, plus 1s per user)",
    },
  },
  async run({ flags, environment, say }) {
    const warn = (warning: string) => say(safe(`warning: ${warning}`));
    const setup = await readInput(flags.file, environment, warn);
    for (const warning of setupWarnings(setup)) warn(warning);
    const request = { setup, dryRun: flags.dryRun === true, prune: flags.prune === true };
    const result = await sendSetup(request, flags, say);
    for (const warning of result.warnings ?? []) warn(warning);
    if (flags.writeOut === "json") print(`${printableJson(result)}\n`);
    else print(`${diffLines(result).join("\n")}\n`);
  },
});

async function readInput(
  path: string,
  environment: Readonly<Record<string, string | undefined>>,
  warn: (warning: string) => void,
): Promise<Setup> {
  if (path === "") throw new BadUsage("--file requires a file name, or - for standard input");
  if (path !== "-") return openSetupFile(path, environment, { warn });
  return parseSetupFile(await readRest(setupBytesMax), { name: "stdin", directory: ".", environment, warn });
}

function diffLines({ dryRun, changes, unlisted }: ApplyJson): string[] {
  const painted = (line: string): string => paint(styles[line[0]!]!, safe(line));
  const lines = changes.flatMap((change) => [
    painted(`${signs[change.action]} ${objectText(change)}`),
    ...change.details.map((detail) => `    ${painted(detailText(detail))}`),
  ]);
  const total = counted(changes.length, "change");
  lines.push(
    changes.length === 0 ? "No changes." : dryRun ? `Dry run: ${total} not applied.` : `Applied ${total}.`,
  );
  if (unlisted.length === 0) return lines;
  const names = unlisted.slice(0, unlistedShownMax).map(objectText).join(", ");
  const more = unlisted.length > unlistedShownMax ? ` and ${unlisted.length - unlistedShownMax} more` : "";
  return [...lines, safe(`Not in the file (use --prune to delete): ${names}${more}.`)];
}
