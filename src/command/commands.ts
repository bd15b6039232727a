/**
 * The table of subcommands other than the server. Help, "did you mean" and shell completion are generated from it. Each
 * command loads its modules when it runs, and answers `--help` with its flags and examples.
 */
export interface CommandRow {
  readonly name: string;
  /** The command's arguments as the help shows them, such as "<file>". */
  readonly usage: string;
  readonly summary: string;
  /** Runs the command with the arguments after its name. Returns the exit code. */
  run(words: readonly string[]): Promise<number>;
}

async function runEtcdutl(...words: readonly string[]): Promise<number> {
  return (await import("./utl/etcdutl")).runEtcdutl(words);
}

export const commands = [
  {
    name: "ctl",
    usage: "<command>",
    summary: "keys, leases, members, users: all of etcdctl",
    run: async (words) => (await import("./ctl/ctl")).runCtl(words),
  },
  {
    name: "status",
    usage: "[options]",
    summary: "verdict, members, alarms and last backup",
    run: async (words) => (await import("./inspect/status")).runStatus(words),
  },
  {
    name: "top",
    usage: "[options]",
    summary: "live requests by client, method and key",
    run: async (words) => (await import("./inspect/top/top")).runTop(words),
  },
  {
    name: "doctor",
    usage: "[folder]",
    summary: "find problems, each with its fix",
    run: async (words) => (await import("./inspect/doctor/doctor")).runDoctor(words),
  },
  {
    name: "sql",
    usage: "<file> [query]",
    summary: "SQL over a snapshot or a data directory",
    run: async (words) => (await import("./inspect/sql/sql")).runSql(words),
  },
  {
    name: "snapshot",
    usage: "<command>",
    summary: "save, check and restore snapshots",
    run: async (words) => (await import("./snapshot/snapshot")).runSnapshot(words),
  },
  {
    name: "migrate",
    usage: "[options]",
    summary: "move from etcd to Keelson, or back",
    run: async (words) =>
      words.some((word) => word.startsWith("--target-version"))
        ? runEtcdutl("migrate", ...words)
        : (await import("./migrate/migrate")).runMigrate(words),
  },
  {
    name: "health",
    usage: "[url]",
    summary: "exit with 0 if the member is healthy",
    run: async (words) => (await import("./health")).runHealth(words, process.env),
  },
  {
    name: "certs",
    usage: "<members>",
    summary: "make an authority and certificates",
    run: async (words) => (await import("./certs/certs")).runCerts(words),
  },
  {
    name: "bench",
    usage: "[options]",
    summary: "put load on any etcd endpoint and measure",
    async run(words) {
      const exitCode = await (await import("./bench/bench")).runBench(words);
      // Exits explicitly. A connection that is still being opened would keep the process alive for minutes.
      process.stdout.write("", () => process.exit(exitCode));
      return exitCode;
    },
  },
  {
    name: "hashkv",
    usage: "<file>",
    summary: "print the hash of the keys in a snapshot",
    run: (words) => runEtcdutl("hashkv", ...words),
  },
  {
    name: "defrag",
    usage: "[flags]",
    summary: "shrink the data of a stopped member",
    run: (words) => runEtcdutl("defrag", ...words),
  },
  {
    name: "completion",
    usage: "<shell>",
    summary: "print the completions for bash, zsh or fish",
    run: async (words) => (await import("./completion/scripts")).runCompletion(words),
  },
] as const satisfies readonly CommandRow[];

export type CommandName = (typeof commands)[number]["name"];

export function commandNamed(name: string | undefined) {
  return commands.find((command) => command.name === name);
}
