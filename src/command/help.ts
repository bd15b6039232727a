/** The help of the executable and the server, and the compatibility list. They are made from the tables of commands and flags. */
import { boolean, oneOf } from "../config/flag-types";
import { flagGroups, type FlagName, flagNames, flagOf } from "../config/flags";
import { goneNames, oldNames } from "../config/old-names";
import { commandGroups, commands } from "./commands";
import { file, type Flag, flag, type Flags } from "./framework/flag";
import { flagGroupsOf, flagRow } from "./framework/help";
import { describedNames, wrap } from "./framework/wrap";
import { recommendationFor, tasks } from "./tasks";

const lineWidth = 100;
const indent = "      ";

export const versionFlags = {
  "write-out": flag(oneOf("text", "json"), "output format of --check and --version", { short: "w" }),
};

/** The server's flags that have an effect, for help, completion and the reference page. `config/` parses them. */
export function serverFlags(): Flags {
  const settings = Object.entries(flagGroups).flatMap(([key, group]) =>
    flagNames.flatMap((name): [string, Flag][] => {
      const { type, fallback, description, status, group: own } = flagOf(name);
      if (own !== key || status.kind !== "implemented") return [];
      const pointer = recommendationFor(`keelson server --${name}`).join(" ").slice(0, -1);
      const help = pointer === "" ? description : `${description}. ${pointer}`;
      const isPath = /-(?:file|dir)$/.test(name) && type.placeholder !== "directory";
      return [[name, { type, help, group, ...(fallback && { fallback }), ...(isPath && { offer: "file" }) }]];
    }),
  );
  return {
    "config-file": flag(
      file,
      "YAML or JSON file with the settings below; etcd's flags and environment variables are then ignored",
    ),
    check: flag(boolean, "validate and print the effective settings and their sources, then exit"),
    version: flag(boolean, "print the version"),
    ...versionFlags,
    help: flag(boolean, "print this help"),
    ...Object.fromEntries(settings),
  };
}

/** Every valid first word of a command line. */
export const topLevelWords = [
  { word: "server", group: "setup", summary: "start a member (the default command)" },
  ...Object.entries(commands).map(([word, { group, summary }]) => ({ word, group, summary })),
  { word: "version", group: "tools", summary: "print the version" },
  { word: "help", group: "tools", summary: "show the flags and examples of a command" },
];

/** What `keelson help` accepts besides the name of a command. */
export const helpTopics = ["commands", "compatibility"];

const groups = Object.entries(commandGroups).map(
  ([key, title]) => [title, topLevelWords.filter(({ group }) => group === key)] as const,
);

/** The output of `keelson --help` and `keelson help`. It fits on a screen of 24 lines. */
export function generalHelp(): string {
  const lines = describedNames(
    groups.map(([title, rows]) => [title, rows.map(({ word }) => word).join(", ")]),
  );
  const examples = describedNames(
    [
      ["keelson demo", "try a cluster with sample data"],
      ["keelson --data-dir data", "start a single member"],
      ["keelson ctl put greeting hello", "write a key"],
      ...tasks.map(({ command, goal }) => [command, goal] as const),
    ],
    Infinity,
  );
  return `Keelson is a strongly consistent key-value store with the etcd API.
Usage: keelson [command] [flags]

Commands:
${lines.join("\n")}

Common tasks:
${examples.join("\n")}
More help: keelson help commands, keelson help <command>, keelson help server
`;
}

/** The output of `keelson help commands`. */
export function commandListing(): string {
  const width = Math.max(...topLevelWords.map(({ word }) => word.length));
  const sections = groups.map(([title, rows]) =>
    [`${title}:`, ...describedNames(rows.map(({ word, summary }) => [word.padEnd(width), summary]))].join(
      "\n",
    ),
  );
  return `${sections.join("\n\n")}\n\nRun "keelson help <command>" for the flags and examples of a command.\n`;
}

const serverUsage = `Usage: keelson [server] [flags]

Start a member. Each flag can also be set as an environment variable: --data-dir is KEELSON_DATA_DIR.

Examples:
  keelson --data-dir data
  keelson --peers host1,host2,host3 --cluster-secret-file secret --secure`;

/** The flags of the recommended way to do each job. */
const commonFlags = {
  Member: ["name", "data-dir", "listen-client-urls", "advertise-client-urls", "listen-peer-urls", "check"],
  Cluster: ["peers", "cluster-size", "cluster-secret-file"],
  Security: ["secure", "tls-san", "certs-dir", "apply-file", "encryption-key-file"],
  Space: ["auto-compaction-retention", "quota-backend-bytes"],
  "Backups (schedule them in the setup file)": ["s3-endpoint", "s3-credentials-file", "backup-recipient"],
  "Disaster recovery": [
    "force-new-cluster-on",
    "restore-from",
    "restore-identity-file",
    "prevent-empty-start",
    "standby-of",
  ],
  Monitoring: ["listen-metrics-urls", "log-level"],
} satisfies Record<string, (FlagName | "check")[]>;

function flagSection(title: string, flags: readonly (readonly [string, Flag])[]): string {
  const entries = flags
    .map(flagRow)
    .map(([head, text]) => [`  ${head}`, ...wrap(text, lineWidth - indent.length)].join(`\n${indent}`));
  return `${title}:\n\n${entries.join("\n")}`;
}

/** The output of `keelson help server`. */
export function commonServerHelp(): string {
  const all = serverFlags();
  const sections = Object.entries(commonFlags).map(([title, names]) =>
    flagSection(
      title,
      names.map((name) => [name, all[name]!]),
    ),
  );
  const more = `These are the most common flags. Run "keelson server --help" to list all ${Object.keys(all).length}.`;
  return `${[serverUsage, ...sections, more].join("\n\n")}\n`;
}

/** The output of `keelson server --help` and `etcd --help`, which scripts search: all flags that have an effect. */
export function serverHelp(): string {
  const parts = [
    serverUsage,
    `Flags take precedence over variables, and KEELSON_ variables over etcd's ETCD_ variables. Durations
have a unit, such as 100ms, 5s or 1h30m. Run "keelson help server" to list only the common flags.`,
  ];
  for (const [title, flags] of flagGroupsOf(Object.entries(serverFlags())))
    parts.push(flagSection(title, flags));
  parts.push(`Other etcd flags are ignored with a warning if they do not apply to Keelson, and rejected if they
enable an unsupported feature. Run "keelson help compatibility" to list them.`);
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
    'Supported flags (see "keelson server --help"):',
    ...group("implemented"),
    "\nIgnored flags (accepted, but without effect):",
    ...group("ignored"),
    "\nRejected flags (if the value enables an unsupported feature):",
    ...group("refused"),
    "\nRenamed flags:",
    ...describedNames(renamedFlags),
    "",
  ].join("\n");
}
