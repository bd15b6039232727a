/**
 * The recommended command for each task that several commands can do. `keelson --help`, the help of each alternative and
 * the reference page are generated from this table.
 */
interface Task {
  /** Completes "To ...". */
  readonly goal: string;
  readonly command: string;
  /** The other commands, each with the case that it is meant for. */
  readonly alternatives: Readonly<Record<string, string>>;
}

export const tasks: readonly Task[] = [
  {
    goal: "check health",
    command: "keelson status",
    alternatives: {
      "keelson health": "for the health checks of containers",
      "keelson ctl endpoint health": "with etcd, or in scripts for etcdctl",
    },
  },
  {
    goal: "get credentials",
    command: "keelson credentials",
    alternatives: { "keelson certs": "without a cluster secret" },
  },
  {
    goal: "undo a deletion",
    command: "keelson undelete",
    alternatives: {},
  },
  {
    goal: "undo changes",
    command: 'keelson restore --to "5 min ago" --prefix app/',
    alternatives: {
      "keelson ctl restore": "with etcd, or without the root role",
      "keelson moment restore": "to restore a moment by its name",
      "keelson rollback now": "for a write whose automatic rollback is pending",
    },
  },
  {
    goal: "restore a backup",
    command: "keelson restore --latest",
    alternatives: {
      "keelson snapshot restore": "offline, to create a new data directory",
      "keelson server --restore-from": "when no cluster is left",
    },
  },
  {
    goal: "remove a member",
    command: "keelson managed remove NAME",
    alternatives: {
      "keelson scale": "for pods and Compose, which scale by count",
      "keelson ctl member remove": "without managed mode",
    },
  },
];

/** The sentences with which the help of `name` points to the recommended command. Empty unless `name` is an alternative. */
export function recommendationFor(name: string): string[] {
  const task = tasks.find(({ alternatives }) => name in alternatives);
  if (task === undefined) return [];
  return [
    `Recommended to ${task.goal}: \`${task.command}\`.`,
    `Use this alternative ${task.alternatives[name]}.`,
  ];
}
