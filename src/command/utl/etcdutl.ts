/**
 * The commands of etcdutl, which work on files and need no server. They run when the executable is invoked as
 * `etcdutl`, and are also subcommands of `keelson`.
 */
import { type Command, CommandLine, flag } from "../framework/command-line";
import { Printer } from "../ctl/printer";
import { commonCommands, runProgram, writeOutFlag } from "../ctl/program";

const dataDirectory = flag("text", "the data directory of a stopped member, Keelson's or etcd's", {
  offer: "file",
});

export const utlTree: Command<Printer> = {
  summary: "work on snapshots and data directories of Keelson and etcd",
  flags: {
    "write-out": writeOutFlag,
    timeout: flag("duration", "how long to wait for a data directory that is in use; 0 waits forever"),
  },
  commands: {
    snapshot: {
      summary: "check and restore snapshots",
      commands: {
        status: {
          summary: "check a snapshot, and print its hash, revision and size",
          usage: "<file>",
          offers: ["file"],
          examples: ["% backup.db -w table"],
          run: async (printer) => (await import("./files")).status(printer),
        },
        restore: {
          summary: "make the data directory of a member of a new cluster",
          usage: "<file>",
          offers: ["file"],
          examples: ["% backup.db --data-dir restored"],
          flags: {
            "data-dir": flag("text", "where the data will lie (default NAME.etcd)", { offer: "file" }),
            "wal-dir": flag("text", "a separate directory for the log", { offer: "file" }),
            name: flag("text", "this member's name", { fallback: "default" }),
            "initial-cluster": flag("text", "all members, as name=url,..."),
            "initial-advertise-peer-urls": flag("text", "this member's peer URLs"),
            "initial-cluster-token": flag("text", "makes the cluster's id; from the data unless given"),
            "skip-hash-check": flag("switch", "accept a file whose SHA-256 is missing or wrong"),
            "bump-revision": flag("count", "raise the revision by this much"),
            "mark-compacted": flag("switch", "end older watches; goes with --bump-revision"),
            "initial-memory-map-size": flag("count", "no effect: nothing is mapped"),
          },
          run: async (printer) => (await import("./files")).restoreSnapshot(printer),
        },
      },
    },
    hashkv: {
      summary: "print the hash of the keys in a snapshot, as a member would",
      usage: "<file>",
      offers: ["file"],
      examples: ["% backup.db --rev 1200"],
      flags: { rev: flag("number", "up to this revision") },
      run: async (printer) => (await import("./files")).hashKv(printer),
    },
    defrag: {
      summary: "give the free space of a stopped member back",
      examples: ["% --data-dir /var/lib/keelson"],
      flags: { "data-dir": dataDirectory },
      run: async (printer) => (await import("./directories")).defrag(printer),
    },
    migrate: {
      summary: "set the storage version of etcd's data",
      details: "Keelson's data needs none.",
      examples: ["% --data-dir /var/lib/etcd --target-version 3.6"],
      flags: {
        "data-dir": dataDirectory,
        "target-version": flag("text", "the release of etcd", { offer: ["3.5", "3.6", "3.7"] }),
        force: flag("switch", "also when that release may not understand the data"),
      },
      run: async (printer) => (await import("./directories")).migrate(printer),
    },
    ...commonCommands("etcdutl"),
  },
};

export function printerFor(format: string): Printer {
  return new Printer(new CommandLine(utlTree, ["--write-out", format]), false);
}

/** Runs an etcdutl command and returns its exit code. */
export function runEtcdutl(words: readonly string[], name = "keelson"): Promise<number> {
  return runProgram(name, utlTree, words, (line, isLink) => line.command.run!(new Printer(line, isLink)));
}
