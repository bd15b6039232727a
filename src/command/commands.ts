/**
 * The table of commands other than the server. Help, "did you mean", shell completion and the reference page are
 * generated from it. A command's modules are loaded only when it is used.
 */
import type { Command } from "./framework/command-line";

/** The headings of the help, in order. `keelson --help` has one line for each, and must fit on one screen. */
export const commandGroups = {
  setup: "Setup",
  keys: "Keys",
  monitoring: "Monitoring",
  backups: "Backups",
  safeguards: "Safeguards",
  cluster: "Cluster",
  tools: "Tools",
} as const;

interface Row {
  readonly group: keyof typeof commandGroups;
  /** At most 66 characters, so that `keelson help commands` has one line for each command. */
  readonly summary: string;
  /** `words` are the arguments after the command's name. */
  load(words: readonly string[]): Promise<Command>;
}

/** The programs that the executable replaces when it is invoked under their name. */
export const links = {
  etcdctl: async () => (await import("./ctl/tree")).ctlTree,
  etcdutl: async () => (await import("./utl/etcdutl")).utlTree,
};

const fromEtcdutl = async (name: string) => (await import("./utl/etcdutl")).asTopLevel(name);

export const commands = {
  ctl: {
    group: "keys",
    summary: "read and write keys, manage members and users (etcdctl commands)",
    load: links.etcdctl,
  },
  status: {
    group: "monitoring",
    summary: "show cluster health, members, alarms and the last backup",
    load: async () => (await import("./inspect/status")).statusCommand,
  },
  top: {
    group: "monitoring",
    summary: "show live requests by client, method and key",
    load: async () => (await import("./inspect/top/top")).topCommand,
  },
  audit: {
    group: "monitoring",
    summary: "show recent audit log entries from all members",
    load: async () => (await import("./audit/audit")).auditCommand,
  },
  doctor: {
    group: "monitoring",
    summary: "diagnose problems and suggest fixes",
    load: async () => (await import("./inspect/doctor/doctor")).doctorCommand,
  },
  space: {
    group: "monitoring",
    summary: "show space usage by prefix and key, or compact the history",
    load: async () => (await import("./safeguards/space")).spaceCommand,
  },
  sql: {
    group: "keys",
    summary: "run SQL queries on a snapshot or data directory",
    load: async () => (await import("./inspect/sql/sql")).sqlCommand,
  },
  import: {
    group: "keys",
    summary: "import keys from JSON, YAML, .env, etcdctl or Consul files",
    load: async () => (await import("./files/import")).importCommand,
  },
  export: {
    group: "keys",
    summary: "export keys and values as NDJSON, JSON or YAML",
    load: async () => (await import("./files/export")).exportCommand,
  },
  scale: {
    group: "cluster",
    summary: "add or remove members by setting the size of a managed cluster",
    load: async () => (await import("./managed/scale")).scaleCommand,
  },
  managed: {
    group: "cluster",
    summary: "add, remove or replace a member; show or pause automatic repair",
    load: async () => (await import("./managed/managed")).managedCommand,
  },
  label: {
    group: "cluster",
    summary: "show or set the name and color of the cluster",
    load: async () => (await import("./label")).labelCommand,
  },
  encryption: {
    group: "cluster",
    summary: "rotate the data keys of encrypted members",
    load: async () => (await import("./encryption")).encryptionCommand,
  },
  apply: {
    group: "cluster",
    summary: "apply a setup file: users, roles, quotas and the backup schedule",
    load: async () => (await import("./apply/apply")).applyCommand,
  },
  protect: {
    group: "safeguards",
    summary: "protect key prefixes against accidental range deletes",
    load: async () => (await import("./safeguards/protect")).protectCommand,
  },
  rollback: {
    group: "safeguards",
    summary: "write a key with an automatic rollback, and confirm or undo it",
    load: async () => (await import("./safeguards/rollback")).rollbackCommand,
  },
  quota: {
    group: "safeguards",
    summary: "set, list and remove quotas for prefixes and users",
    load: async () => (await import("./quota/quota")).quotaCommand,
  },
  backup: {
    group: "backups",
    summary: "schedule, run, list and verify backups, and show their status",
    load: async () => (await import("./backup/backup")).backupCommand,
  },
  restore: {
    group: "backups",
    summary: "restore a running cluster to a point in time, backup or snapshot",
    load: async () => (await import("./restore/restore")).restoreCommand,
  },
  undelete: {
    group: "backups",
    summary: "list recent deletions; bring back a namespace, key or prefix",
    load: async () => (await import("./undelete/undelete")).undeleteCommand,
  },
  snapshot: {
    group: "backups",
    summary: "save the data to one file, and verify or restore such files",
    load: async () => (await import("./snapshot/snapshot")).snapshotCommand,
  },
  moment: {
    group: "backups",
    summary: "name a revision to read or restore later, even after compaction",
    load: async () => (await import("./safeguards/moment")).momentCommand,
  },
  migrate: {
    group: "cluster",
    summary: "migrate from etcd to Keelson, or back",
    load: async (words) =>
      words.some((word) => word.startsWith("--target-version"))
        ? fromEtcdutl("migrate")
        : (await import("./migrate/migrate")).migrateCommand,
  },
  job: {
    group: "monitoring",
    summary: "list, wait for and cancel jobs, such as backups and imports",
    load: async () => (await import("./job")).jobCommand,
  },
  health: {
    group: "monitoring",
    summary: "check the health of a member; exit with 0 if it is healthy",
    load: async () => (await import("./health")).healthCommand(),
  },
  demo: {
    group: "setup",
    summary: "run a temporary three-member cluster with sample data",
    load: async () => (await import("./demo/demo")).demoCommand,
  },
  init: {
    group: "setup",
    summary: "generate files for Helm, Compose, systemd, kubeadm and more",
    load: async () => (await import("./init/init")).initCommand,
  },
  credentials: {
    group: "setup",
    summary: "write the CA, root password and client certificates for --secure",
    load: async () => (await import("./certs/credentials")).credentialsCommand,
  },
  certs: {
    group: "setup",
    summary: "create CAs and certificates for members and clients",
    load: async () => (await import("./certs/certs")).certsCommand,
  },
  keygen: {
    group: "setup",
    summary: "create a cluster secret, or a key for encryption at rest",
    load: async () => (await import("./keygen")).keygenCommand,
  },
  bench: {
    group: "tools",
    summary: "benchmark any Keelson or etcd endpoint",
    load: async () => (await import("./bench/bench")).benchCommand,
  },
  hashkv: {
    group: "tools",
    summary: "print the hash of the keys in a snapshot",
    load: () => fromEtcdutl("hashkv"),
  },
  defrag: {
    group: "tools",
    summary: "defragment the data directory of a stopped member",
    load: () => fromEtcdutl("defrag"),
  },
  completion: {
    group: "tools",
    summary: "print the shell completion script for bash, zsh or fish",
    load: async () => (await import("./ctl/common")).completionCommand("keelson"),
  },
} satisfies Readonly<Record<string, Row>>;

export type CommandName = keyof typeof commands;
export const commandNames = Object.keys(commands) as CommandName[];

export function isCommandName(name: string | undefined): name is CommandName {
  return name !== undefined && Object.hasOwn(commands, name);
}

export async function loadCommand(name: CommandName, words: readonly string[] = []): Promise<Command> {
  const { summary, load }: Row = commands[name];
  return { summary, ...(await load(words)) };
}
