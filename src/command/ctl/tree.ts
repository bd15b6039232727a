/** All commands of `keelson ctl` with their flags and help. Their code is loaded when one runs. */
import { boolean, duration, list, text } from "../../config/flag-types";
import { endpointDefault } from "../connection-flags";
import type { Command } from "../framework/command-line";
import { directory, file, flag } from "../framework/flag";
import { commonCommands, etcdConventions, int64, uint64, writeOutFlag } from "./common";
import { confirm, consistency, keyCommands, prefix, previous, rangeFlags } from "./key-commands";
import { inSession, type Session } from "./session";

type Commands = Readonly<Record<string, Command>>;
type Run = (session: Session) => Promise<void>;

/** Makes command handlers that import their module when they run. */
function lazy<Module>(load: () => Promise<Module>) {
  return (name: { [Name in keyof Module]: Module[Name] extends Run ? Name : never }[keyof Module]) =>
    inSession(async (session) => ((await load())[name] as Run)(session));
}

const changes = lazy(() => import("./changes"));
const check = lazy(() => import("./check"));
const endpoints = lazy(() => import("./endpoints"));
const leases = lazy(() => import("./leases"));
const locks = lazy(() => import("./locks"));
const maintenance = lazy(() => import("./maintenance"));
const members = lazy(() => import("./members"));
const roles = lazy(() => import("./roles"));
const users = lazy(() => import("./users"));

const cluster = flag(boolean, "all members, not only --endpoints");
const peerUrls = flag(text, "where the other members reach it, separated by commas");
const asksPassword = flag(boolean, "ask twice; false reads the password from standard input", {
  fallback: "true",
});

const ourCommands: Commands = {
  history: {
    summary: "list the versions of a key, newest first",
    usage: "<key>",
    offers: ["key"],
    isOurs: true,
    examples: ["% app/colour --limit 10"],
    flags: { limit: flag(uint64, "at most so many versions") },
    run: lazy(() => import("./history"))("history"),
  },
  diff: {
    summary: "compare the keys below a prefix at two revisions",
    usage: "--rev <A..B> <prefix>",
    offers: ["key"],
    isOurs: true,
    examples: ["% --rev 7..12 app/", '% --rev 7 "" --keys-only'],
    flags: {
      rev: flag(text, "A..B, or A to compare with now"),
      "keys-only": flag(boolean, "leave the values out"),
    },
    run: lazy(() => import("./diff"))("diff"),
  },
  restore: {
    summary: "give a key the value that it had at a revision",
    usage: "<key> --rev <N>",
    details: "This is a new write. The key keeps the lease that it has now.",
    offers: ["key"],
    isOurs: true,
    examples: ["% app/colour --rev 7"],
    flags: { rev: flag(int64, "the revision to go back to") },
    run: changes("restore"),
  },
  edit: {
    summary: "change a value in $EDITOR",
    usage: "<key>",
    details: "If somebody else changes the key meanwhile, nothing is written and your text stays in a file.",
    offers: ["key"],
    isOurs: true,
    examples: ["% app/config", "EDITOR='code --wait' % app/config"],
    run: changes("edit"),
  },
  rename: {
    summary: "move a value and its lease to another key",
    usage: "<key> <new_key>",
    details: "A prefix moves in transactions of up to 64 keys.",
    offers: ["key", "key"],
    isOurs: true,
    examples: ["% app/colour app/color", "% --prefix app/ shop/"],
    flags: { prefix, overwrite: flag(boolean, "replace keys that exist") },
    run: changes("rename"),
  },
};

const aLease = { usage: "<id>", offers: ["lease"], examples: ["% 694d7f1c2a3b4c05"] } as const;
const leaseCommands: Commands = {
  grant: { summary: "make a lease", usage: "<seconds>", examples: ["% 60"], run: leases("grant") },
  revoke: { summary: "end a lease and delete its keys", ...aLease, run: leases("revoke") },
  timetolive: {
    summary: "print the time that a lease has left",
    ...aLease,
    flags: { keys: flag(boolean, "also list its keys") },
    run: leases("timeToLive"),
  },
  list: { summary: "list all leases", run: leases("list") },
  "keep-alive": {
    summary: "renew a lease until Ctrl+C",
    ...aLease,
    flags: { once: flag(boolean, "renew once and exit") },
    run: leases("keepAlive"),
  },
};

const aMember = { usage: "<id>", offers: ["member"], examples: ["% 8e9e05c52164694d"] } as const;
const memberCommands: Commands = {
  list: { summary: "list the members", flags: { consistency }, run: members("list") },
  add: {
    summary: "make a place for a new member",
    usage: "<name>",
    examples: ["% m4 --learner --peer-urls http://10.0.0.4:2380"],
    flags: { "peer-urls": peerUrls, learner: flag(boolean, "without a vote until it is promoted") },
    run: members("add"),
  },
  promote: { summary: "give a learner a vote", ...aMember, run: members("promote") },
  update: {
    summary: "change the peer URLs of a member",
    ...aMember,
    examples: ["% 8e9e05c52164694d --peer-urls http://10.0.0.5:2380"],
    flags: { "peer-urls": peerUrls },
    run: members("update"),
  },
  remove: { summary: "remove a member for good", ...aMember, run: members("remove") },
};

const aUser = { usage: "<name>", offers: ["user"], examples: ["% ada"] } as const;
const userAndRole = {
  usage: "<name> <role>",
  offers: ["user", "role"],
  examples: ["% ada readers"],
} as const;
const userCommands: Commands = {
  add: {
    summary: "add a user",
    usage: "<name[:password]>",
    examples: ["% ada", "% ada --interactive=false < password.txt"],
    flags: {
      interactive: asksPassword,
      "new-user-password": flag(text, "the password"),
      "no-password": flag(boolean, "the user logs in by certificate only"),
    },
    run: users("add"),
  },
  delete: { summary: "delete a user", ...aUser, run: users("remove") },
  get: {
    summary: "print the roles of a user",
    ...aUser,
    flags: { detail: flag(boolean, "with their permissions") },
    run: users("get"),
  },
  list: { summary: "list the users", run: users("list") },
  passwd: {
    summary: "change a password",
    ...aUser,
    flags: { interactive: asksPassword },
    run: users("changePassword"),
  },
  "grant-role": { summary: "give a user a role", ...userAndRole, run: users("grant") },
  "revoke-role": { summary: "take a role from a user", ...userAndRole, run: users("revoke") },
};

const aRole = { usage: "<role>", offers: ["role"], examples: ["% readers"] } as const;
const roleCommands: Commands = {
  add: { summary: "add a role", ...aRole, offers: [], run: roles("add") },
  delete: { summary: "delete a role", ...aRole, run: roles("remove") },
  get: { summary: "print the permissions of a role", ...aRole, run: roles("get") },
  list: { summary: "list the roles", run: roles("list") },
  "grant-permission": {
    summary: "let a role read or write keys",
    usage: "<role> <type> <key> [range_end]",
    details: "The type is read, write or readwrite.",
    offers: ["role", ["read", "write", "readwrite"], "key", "key"],
    examples: ["% readers read app/ --prefix"],
    flags: rangeFlags,
    run: roles("grant"),
  },
  "revoke-permission": {
    summary: "take a permission from a role",
    usage: "<role> <key> [range_end]",
    offers: ["role", "key", "key"],
    examples: ["% readers app/ --prefix"],
    flags: rangeFlags,
    run: roles("revoke"),
  },
};

const checkFlags = (name: string) => ({
  load: flag(text, "size of the load", { fallback: "s", offer: ["s", "m", "l", "xl"] }),
  prefix: flag(text, "where to write; must have no keys", { fallback: `/etcdctl-check-${name}/` }),
  "auto-compact": flag(boolean, "compact the history of all keys afterwards"),
  "auto-defrag": flag(boolean, "defragment afterwards"),
});
const aDowngrade = { usage: "<X.Y>", examples: ["% 3.5"], run: maintenance("downgrade") };

export const ctlTree: Command = {
  // Watches, stdin and pending connections would keep the process alive.
  conventions: { ...etcdConventions, exitsAtOnce: true },
  summary: "read and write keys, and manage a cluster of Keelson or etcd",
  details:
    "Each flag below is also a variable: --dial-timeout is ETCDCTL_DIAL_TIMEOUT. A command may be shortened.",
  examples: [
    "% put greeting hello",
    "% get greeting",
    "% --endpoints 10.0.0.1,10.0.0.2 member list",
    "% help get",
  ],
  flags: {
    endpoints: flag(list, "members to ask, separated by commas; also KEELSON_ENDPOINTS", {
      repeats: true,
      fallback: endpointDefault,
    }),
    "write-out": writeOutFlag,
    hex: flag(boolean, "print keys, values and ids in hexadecimal"),
    user: flag(text, "name[:password]; asks for a missing password"),
    password: flag(text, "the password; all of --user is then the name"),
    "certs-dir": flag(directory, "directory with the CA, own certificate and key; also KEELSON_CERTS_DIR"),
    cacert: flag(file, "authority of the server's certificate"),
    cert: flag(file, "own certificate"),
    key: flag(file, "key of the own certificate"),
    "insecure-skip-tls-verify": flag(boolean, "accept any certificate"),
    "insecure-transport": flag(boolean, "no TLS unless a scheme or file asks for it", { fallback: "true" }),
    "dial-timeout": flag(duration(0), "time to connect to one member", { fallback: "2s" }),
    "command-timeout": flag(duration(0), "time until an answer begins", { fallback: "5s" }),
    "keepalive-time": flag(duration(0), "silence before a ping; less than 10s counts as 10s", {
      fallback: "2s",
    }),
    "keepalive-timeout": flag(duration(0), "time for the answer to a ping", { fallback: "6s" }),
    "max-request-bytes": flag(int64, "largest request; 0 is 2 MiB"),
    "max-recv-bytes": flag(int64, "largest response; 0 is 2 GiB"),
    "discovery-srv": flag(text, "domain whose SRV records list the endpoints", { short: "d" }),
    "discovery-srv-name": flag(text, "suffix of the service in these records"),
    "insecure-discovery": flag(boolean, "also use records without TLS", { fallback: "true" }),
    debug: flag(boolean, "print the settings and each failed connection"),
  },
  commands: {
    ...keyCommands,
    txn: {
      summary: "compare and write in one step",
      details:
        "Standard input has three lists, each ended by an empty line: comparisons, the requests if all hold, and those otherwise. " +
        "Comparisons take value, version, create, mod or lease with =, !=, < or >. Requests are get, put and del.",
      examples: ["% -i", String.raw`printf 'value("a") = "1"\n\nput a 2\n\nget a\n\n' | %`],
      flags: { interactive: flag(boolean, "prompt for each list", { short: "i" }), confirm },
      run: lazy(() => import("./txn"))("txn"),
    },
    watch: {
      summary: "print changes as they happen",
      usage: "[key] [range_end] [-- command...]",
      details:
        "The command runs for each change, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE and ETCD_WATCH_REVISION. " +
        "ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END can name the keys.",
      offers: ["key", "key"],
      examples: ["% app/ --prefix", "% app/config -- systemctl reload app"],
      flags: {
        prefix,
        rev: flag(int64, "begin at this revision"),
        "prev-kv": previous,
        "progress-notify": flag(boolean, "print the revision now and then while nothing changes"),
        interactive: flag(boolean, 'read "watch ..." and "progress" from standard input', { short: "i" }),
      },
      run: lazy(() => import("./watch"))("watch"),
    },
    ...ourCommands,
    lease: { summary: "let keys expire", commands: leaseCommands },
    lock: {
      summary: "hold a lock until Ctrl+C, or while a command runs",
      usage: "<name> [-- command...]",
      details: "The command gets ETCD_LOCK_KEY and ETCD_LOCK_REV, and its exit code is passed on.",
      examples: ["% deploy -- ./deploy.sh --all"],
      flags: { ttl: flag(int64, "seconds until the lock of a dead holder is free", { fallback: "10" }) },
      run: locks("lock"),
    },
    elect: {
      summary: "stand in an election, or follow one",
      usage: "<name> [proposal] [-- command...]",
      details: "The winner leads until Ctrl+C, or while the command runs.",
      examples: ["% scheduler host-1", "% scheduler --listen"],
      flags: { listen: flag(boolean, "only print each leader", { short: "l" }) },
      run: locks("elect"),
    },
    member: { summary: "list and change the members", commands: memberCommands },
    "move-leader": {
      summary: "make another member the leader",
      details: "The leader must be among --endpoints.",
      ...aMember,
      run: members("moveLeader"),
    },
    endpoint: {
      summary: "ask each endpoint about itself",
      flags: { cluster },
      commands: {
        health: {
          summary: "check that it reads with a quorum and has no alarm",
          examples: ["% --cluster"],
          run: endpoints("health"),
        },
        status: {
          summary: "print its role, size and position in the log",
          examples: ["% --cluster -w table"],
          run: endpoints("status"),
        },
        hashkv: {
          summary: "print the hash of its keys and their history",
          flags: { rev: flag(int64, "up to this revision") },
          run: endpoints("hashKv"),
        },
      },
    },
    alarm: {
      summary: "list and clear alarms",
      commands: {
        list: { summary: "list the alarms", run: maintenance("listAlarms") },
        disarm: { summary: "clear all alarms", run: maintenance("disarm") },
      },
    },
    compaction: {
      summary: "drop the history before a revision",
      usage: "<revision>",
      examples: ["% 1200"],
      flags: { physical: flag(boolean, "wait until it is gone from the database") },
      run: maintenance("compaction"),
    },
    defrag: {
      summary: "give free space back to the file system",
      examples: ["% --cluster --command-timeout 5m"],
      flags: { cluster },
      run: endpoints("defrag"),
    },
    snapshot: {
      summary: "save a snapshot",
      commands: {
        save: {
          summary: "download a snapshot from one endpoint",
          usage: "<file>",
          offers: ["file"],
          examples: ["% backup.db"],
          run: lazy(() => import("./snapshot"))("save"),
        },
      },
    },
    "make-mirror": {
      summary: "copy keys to another cluster, and keep them current",
      usage: "<destination>",
      examples: ["% --prefix app/ 10.0.1.1:2379"],
      flags: {
        prefix: flag(text, "only keys that begin with this", { offer: "key" }),
        "dest-prefix": flag(text, "what replaces the prefix there"),
        "no-dest-prefix": flag(boolean, "drop the prefix there"),
        rev: flag(int64, "copy only the changes from this revision on"),
        "max-txn-ops": flag(uint64, "writes in one transaction there", { fallback: "128" }),
        "dest-cacert": flag(file, "--cacert for the destination"),
        "dest-cert": flag(file, "--cert for the destination"),
        "dest-key": flag(file, "--key for the destination"),
        "dest-insecure-transport": flag(boolean, "--insecure-transport for the destination", {
          fallback: "true",
        }),
        "dest-user": flag(text, "--user for the destination"),
        "dest-password": flag(text, "--password for the destination"),
      },
      run: lazy(() => import("./mirror"))("makeMirror"),
    },
    auth: {
      summary: "turn authentication on and off",
      commands: {
        enable: { summary: "require logins; the user root must exist", run: users("enableAuth") },
        disable: { summary: "let everybody in", run: users("disableAuth") },
        status: { summary: "say whether logins are required", run: users("authStatus") },
      },
    },
    user: { summary: "manage users", commands: userCommands },
    role: { summary: "manage roles and their permissions", commands: roleCommands },
    check: {
      summary: "test a cluster with a standard load",
      commands: {
        perf: {
          summary: "write for a minute and judge rate and latency",
          flags: checkFlags("perf"),
          run: check("perf"),
        },
        datascale: {
          summary: "write many keys and print the memory that they take",
          flags: checkFlags("datascale"),
          run: check("dataScale"),
        },
      },
    },
    downgrade: {
      summary: "prepare a cluster of etcd for the release before",
      commands: {
        validate: { summary: "check that it is possible", ...aDowngrade },
        enable: { summary: "begin it", ...aDowngrade },
        cancel: { summary: "call it off", run: aDowngrade.run },
      },
    },
    options: { summary: "print the flags that every command accepts" },
    ...commonCommands("etcdctl"),
  },
};
