/** The help of the executable and the server, and the compatibility list. They are made from the tables of commands and flags. */
import { boolean, oneOf } from "../config/flag-types";
import { flagGroups, flagNames, flagOf } from "../config/flags";
import { goneNames, oldNames } from "../config/old-names";
import { commands } from "./commands";
import { file, type Flag, flag, type Flags } from "./framework/flag";
import { flagGroupsOf, flagRow } from "./framework/help";
import { describedNames, wrap } from "./framework/wrap";

const lineWidth = 100;
const indent = "      ";

export const versionFlags = {
  "write-out": flag(oneOf("text", "json"), "output format of --check and --version", { short: "w" }),
};

/** The server's flags that have an effect, for help, completion and the reference page. `config/` parses them. */
export function serverFlags(): Flags {
  const settings = Object.entries(flagGroups).flatMap(([key, group]) =>
    flagNames.flatMap((name): [string, Flag][] => {
      const { type, fallback, description: help, status, group: own } = flagOf(name);
      if (own !== key || status.kind !== "implemented") return [];
      const isPath = /-(?:file|dir)$/.test(name) && type.placeholder !== "directory";
      return [[name, { type, help, group, ...(fallback && { fallback }), ...(isPath && { offer: "file" }) }]];
    }),
  );
  return {
    "config-file": flag(
      file,
      "YAML or JSON with the names below; all other flags and variables are then ignored",
    ),
    check: flag(boolean, "print the settings in force and where each comes from, and start nothing"),
    version: flag(boolean, "print the version"),
    ...versionFlags,
    help: flag(boolean, "print this help"),
    ...Object.fromEntries(settings),
  };
}

const usages = [
  ["[server] [flags]", "start a member; by default on localhost:2379"],
  ["--check [flags]", "print the settings in force; start nothing"],
  ...Object.entries(commands).map(([name, { summary }]) => [name, summary] as const),
  ["version", "print the version"],
  ["help [command]", "flags and examples of a command"],
  ["help compatibility", "what becomes of etcd's flags"],
] as const;
const overview = `Usage:\n${usages.map(([usage, summary]) => `  keelson ${usage.padEnd(18)}  ${summary}\n`).join("")}`;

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
configuration file. Durations are written like 100ms, 5s or 1h30m.`,
  ];
  for (const [title, flags] of flagGroupsOf(Object.entries(serverFlags()))) {
    const entries = flags
      .map(flagRow)
      .map(([head, text]) => [`  ${head}`, ...wrap(text, lineWidth - indent.length)].join(`\n${indent}`));
    parts.push(`${title}:\n\n${entries.join("\n")}`);
  }
  parts.push(`Other flags of etcd are accepted with a warning where they mean nothing here, and refused where they ask
for something that is not there: "keelson help compatibility" lists them.`);
  return `${parts.join("\n\n")}\n`;
}

/** The flags of etcd that have this status in Keelson, grouped by the reason. */
export function etcdFlagsByStatus(
  status: "implemented" | "ignored" | "refused",
): [reason: string, flags: string[]][] {
  const all = [
    ...flagNames.map((name) => ({ name, reason: "", ...flagOf(name).status })),
    ...[...goneNames].map(([name, { asks, reason }]) => ({
      name,
      reason,
      kind: asks === undefined ? "ignored" : "refused",
    })),
  ];
  const groups = Map.groupBy(
    all.filter(({ kind }) => kind === status),
    ({ reason }) => reason,
  );
  return [...groups].map(([reason, flags]) => [reason, flags.map(({ name }) => `--${name}`)]);
}

export const renamedFlags = [...oldNames].map(
  ([name, old]) => [`--${name}`, "flag" in old ? `--${old.flag}` : `feature gate ${old.gate}`] as const,
);

/** The output of `keelson help compatibility`. */
export function compatibilityListing(): string {
  const group = (status: Parameters<typeof etcdFlagsByStatus>[0]) =>
    etcdFlagsByStatus(status).flatMap(([reason, flags]) => [
      ...wrap(flags.join(" "), 78).map((line) => `  ${line}`),
      ...(reason === "" ? [] : wrap(reason, 80 - indent.length).map((line) => indent + line)),
    ]);
  return [
    'These work; "keelson help server" describes them:',
    ...group("implemented"),
    "\nThese are accepted, and have no effect:",
    ...group("ignored"),
    "\nThese are refused when their value asks for something:",
    ...group("refused"),
    "\nThese are old names:",
    ...describedNames(renamedFlags),
    "",
  ].join("\n");
}
