/** Help texts and the compatibility list. Both are made from the table of flags. */
import { commands } from "./commands";
import { flagGroups, flagNames, flagOf, type FlagGroup, type FlagName } from "../config/flags";
import { goneNames, oldNames } from "../config/old-names";
import { describedNames, wrap } from "./framework/wrap";

const lineWidth = 100;
const indent = "      ";

function describe(name: FlagName): string {
  const { type, fallback, description } = flagOf(name);
  const head = type.placeholder === "" ? `  --${name}` : `  --${name} <${type.placeholder}>`;
  const shownDefault = fallback === undefined || fallback === "" ? "" : ` (default ${fallback})`;
  return [head, ...wrap(description + shownDefault, lineWidth - indent.length)].join(`\n${indent}`);
}

const usages = [
  ["[server] [flags]", "start a member; by default on localhost:2379"],
  ["--check [flags]", "print the settings in force; start nothing"],
  ...commands.map(({ name, usage, summary }) => [`${name} ${usage}`, summary] as const),
  ["version", "print the version"],
  ["help [command]", "flags and examples of a command"],
  ["help compatibility", "what becomes of etcd's flags"],
] as const;
const overview = `Usage:\n${usages.map(([usage, summary]) => `  keelson ${usage.padEnd(22)}  ${summary}\n`).join("")}`;

/** The output of `keelson help`. */
export function generalHelp(): string {
  return `keelson - a strongly consistent key-value store with etcd's API

${overview}
First steps:
  keelson --data-dir /var/lib/keelson
  keelson ctl put greeting hello && keelson ctl get greeting

One more member for a cluster that runs:
  keelson --name m2 --data-dir /var/lib/keelson --join http://10.0.0.1:2379 \\
    --listen-client-urls http://10.0.0.2:2379 --listen-peer-urls http://10.0.0.2:2380
`;
}

/** The output of `keelson --help`: commands and flags. Scripts expect the flags there, as in etcd. */
export function fullHelp(): string {
  return `${overview}\n${serverHelp()}`;
}

/** The output of `keelson server --help`: all flags that have an effect, in groups. */
export function serverHelp(): string {
  const parts = [
    `Usage: keelson [server] [flags]

Each flag can also be given as a variable (--listen-client-urls as KEELSON_LISTEN_CLIENT_URLS or
ETCD_LISTEN_CLIENT_URLS; a flag counts more than a variable, KEELSON_ more than ETCD_), or in a
configuration file. Durations are written like 100ms, 5s or 1h30m.

  --config-file <file>
      YAML or JSON with the names below; all other flags and variables are then ignored
  --check
      print the settings in force and where each comes from, and start nothing; with --write-out json as JSON
  --version
      print the version
  --help
      print this help`,
  ];
  for (const [group, title] of Object.entries(flagGroups) as [FlagGroup, string][]) {
    const names = flagNames.filter(
      (name) => flagOf(name).group === group && flagOf(name).status.kind === "implemented",
    );
    parts.push(`${title}:\n\n${names.map(describe).join("\n")}`);
  }
  parts.push(`Other flags of etcd are accepted with a warning where they mean nothing here, and refused where they ask
for something that is not there: "keelson help compatibility" lists them.`);
  return `${parts.join("\n\n")}\n`;
}

function nameLines(names: readonly string[]): string[] {
  return wrap(names.map((name) => `--${name}`).join(" "), 78).map((line) => `  ${line}`);
}

/** Lists all etcd flags by their support status in Keelson, grouped by reason. */
export function compatibilityListing(): string {
  const all = [
    ...flagNames.map((name) => ({ name, reason: "", ...flagOf(name).status })),
    ...[...goneNames].map(([name, { asks, reason }]) => ({
      name,
      reason,
      kind: asks === undefined ? "ignored" : "refused",
    })),
  ];
  const group = (wanted: string) =>
    [
      ...Map.groupBy(
        all.filter(({ kind }) => kind === wanted),
        ({ reason }) => reason,
      ),
    ].flatMap(([reason, flags]) => [
      ...nameLines(flags.map(({ name }) => name)),
      ...(reason === "" ? [] : wrap(reason, 80 - indent.length).map((line) => indent + line)),
    ]);
  const renamed = [...oldNames].map(
    ([name, old]) => [`--${name}`, "flag" in old ? `--${old.flag}` : `feature gate ${old.gate}`] as const,
  );
  return [
    'These work; "keelson help server" describes them:',
    ...group("implemented"),
    "\nThese are accepted, and have no effect:",
    ...group("ignored"),
    "\nThese are refused when their value asks for something:",
    ...group("refused"),
    "\nThese are old names:",
    ...describedNames(renamed),
    "",
  ].join("\n");
}
