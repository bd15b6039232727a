/** All commands of `keelson ctl` with their flags and help. Their code is loaded when one runs. */
import { boolean, duration, list, oneOf, text } from "../../config/flag-types";
import { inBytes, inSeconds } from "../../config/flag-units";
import { secret } from "../../config/secret-settings";
import { endpointDefault } from "../connection-flags";
import type { Command } from "../framework/command-line";
import { directory, file, flag } from "../framework/flag";
import {
  commonCommands,
  etcdConventions,
  int64,
  readPoint,
  startPoint,
  uint64,
  writeOutFlag,
} from "./common";
import { confirm, consistency, decode, keyCommands, prefix, previous, rangeFlags } from "./key-commands";
import { lazy } from "./lazy";
import { deleteCommand, dryRun, leaseListCommand, ourCommands, searchFlags } from "./our-commands";
import { inSession } from "./session";

type Commands = Readonly<Record<string, Command>>;

const check = lazy(() => import("./check"));
const endpoints = lazy(() => import("./endpoints"));
const leases = lazy(() => import("./leases"));
const locks = lazy(() => import("./locks"));
const maintenance = lazy(() => import("./maintenance"));
const members = lazy(() => import("./members"));
const roles = lazy(() => import("./roles"));
const users = lazy(() => import("./users"));

const cluster = flag(boolean, "use all members of the cluster instead of --endpoints");
const peerUrls = flag(text, "comma-separated peer URLs of the member");
const asksPassword = flag(boolean, "prompt for the password; if false, read it from standard input", {
  fallback: "true",
});

const aLease = { usage: "<id>", offers: ["lease"], examples: ["% 694d7f1c2a3b4c05"] } as const;
const leaseCommands: Commands = {
  grant: { summary: "create a lease", usage: "<seconds>", examples: ["% 60"], run: leases("grant") },
  revoke: { summary: "revoke a lease and delete its keys", ...aLease, run: leases("revoke") },
  timetolive: {
    summary: "print the remaining TTL of a lease",
    ...aLease,
    flags: { keys: flag(boolean, "also list the attached keys") },
    run: leases("timeToLive"),
  },
  list: leaseListCommand,
  "keep-alive": {
    summary: "keep a lease alive until interrupted",
    ...aLease,
    flags: { once: flag(boolean, "renew once and exit") },
    run: leases("keepAlive"),
  },
};

const aMember = {
  usage: "<name|id>",
  offers: ["member"],
  examples: ["% db-3", "% 8e9e05c52164694d"],
} as const;
const previewFlags = {
  "dry-run": flag(boolean, "only show the effect on quorum; exit with 1 if the change would be rejected", {
    isOurs: true,
  }),
};
const memberCommands: Commands = {
  list: { summary: "list the members", flags: { consistency }, run: members("list") },
  add: {
    summary: "add a member to the cluster",
    usage: "<name>",
    examples: ["% db-4 --learner --peer-urls https://db-4:2380"],
    flags: {
      "peer-urls": peerUrls,
      learner: flag(boolean, "add the member as a non-voting learner"),
      ...previewFlags,
    },
    run: members("add"),
  },
  promote: {
    summary: "promote a learner to a voting member",
    ...aMember,
    flags: previewFlags,
    run: members("promote"),
  },
  update: {
    summary: "change the peer URLs of a member",
    ...aMember,
    examples: ["% db-3 --peer-urls https://db-5:2380"],
    flags: { "peer-urls": peerUrls, ...previewFlags },
    run: members("update"),
  },
  remove: {
    summary: "remove a member",
    details: 'Its ID is never reused. In managed mode, use "keelson managed remove" instead.',
    ...aMember,
    examples: ["% db-3 --dry-run", ...aMember.examples],
    flags: previewFlags,
    run: members("remove"),
  },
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
      "new-user-password": flag(secret("value", text), "password of the new user"),
      "no-password": flag(boolean, "allow authentication by client certificate only"),
    },
    run: users("add"),
  },
  delete: { summary: "delete a user", ...aUser, run: users("remove") },
  get: {
    summary: "print the roles of a user",
    ...aUser,
    flags: { detail: flag(boolean, "also print the permissions of each role") },
    run: users("get"),
  },
  list: { summary: "list the users", run: users("list") },
  passwd: {
    summary: "change the password of a user",
    ...aUser,
    flags: { interactive: asksPassword },
    run: users("changePassword"),
  },
  "grant-role": { summary: "grant a role to a user", ...userAndRole, run: users("grant") },
  "revoke-role": { summary: "revoke a role from a user", ...userAndRole, run: users("revoke") },
  "revoke-credentials": {
    summary: "revoke a user's tokens, sessions and certificates",
    ...aUser,
    details:
      "Also ends the user's open streams. Only certificates from the cluster secret are revoked. Prints what is still " +
      "accepted, such as the password, and whether the revocation is backed up.",
    isOurs: true,
    run: lazy(() => import("./revoke-credentials"))("revokeCredentials"),
  },
};

const aRole = { usage: "<role>", offers: ["role"], examples: ["% readers"] } as const;
const roleCommands: Commands = {
  add: { summary: "add a role", ...aRole, offers: [], run: roles("add") },
  delete: { summary: "delete a role", ...aRole, run: roles("remove") },
  get: { summary: "print the permissions of a role", ...aRole, run: roles("get") },
  list: { summary: "list the roles", run: roles("list") },
  "grant-permission": {
    summary: "grant a role access to a key or range",
    usage: "<role> <type> <key> [range_end]",
    details: "The type is read, write or readwrite.",
    offers: ["role", ["read", "write", "readwrite"], "key", "key"],
    examples: ["% readers read app/ --prefix"],
    flags: rangeFlags,
    run: roles("grant"),
  },
  "revoke-permission": {
    summary: "revoke a permission from a role",
    usage: "<role> <key> [range_end]",
    offers: ["role", "key", "key"],
    examples: ["% readers app/ --prefix"],
    flags: rangeFlags,
    run: roles("revoke"),
  },
};

const checkFlags = (name: string) => ({
  load: flag(text, "workload size", { fallback: "s", offer: ["s", "m", "l", "xl"] }),
  prefix: flag(text, "prefix for the test keys; must not contain existing keys", {
    fallback: `/etcdctl-check-${name}/`,
  }),
  "auto-compact": flag(boolean, "compact the history of all keys afterward"),
  "auto-defrag": flag(boolean, "defragment afterward"),
});
const aDowngrade = { usage: "<X.Y>", examples: ["% 3.5"], run: maintenance("downgrade") };

export const ctlTree: Command = {
  // Watches, stdin and pending connections would keep the process alive.
  conventions: { ...etcdConventions, exitsAtOnce: true },
  summary: "read and write keys, and manage a Keelson or etcd cluster",
  details:
    "Each flag below can also be set as an environment variable, such as ETCDCTL_DIAL_TIMEOUT for --dial-timeout. Commands can be abbreviated.",
  examples: ["% put greeting hello", "% get greeting", "% --endpoints db-1,db-2 member list", "% help get"],
  flags: {
    endpoints: flag(list, "comma-separated endpoints to connect to; also KEELSON_ENDPOINTS", {
      repeats: true,
      fallback: endpointDefault,
    }),
    "write-out": writeOutFlag,
    hex: flag(boolean, "print keys, values and IDs in hexadecimal"),
    user: flag(secret("login", text), "name[:password]; prompts for the password if it is omitted"),
    password: flag(secret("value", text), "password; if set, --user is only the user name"),
    "token-file": flag(
      secret("file", file),
      "file with an identity provider's token, or with the admin token for features that use the REST API",
      { isOurs: true },
    ),
    "cluster-secret-file": flag(
      secret("file", file),
      "secret of a cluster that runs with --secure; logs in as root; also KEELSON_SECRET_FILE",
      { isOurs: true },
    ),
    "certs-dir": flag(
      directory,
      "directory with the CA, client certificate and key; also KEELSON_CERTS_DIR",
      { isOurs: true },
    ),
    cacert: flag(file, "CA certificate used to verify the server"),
    cert: flag(file, "client certificate"),
    key: flag(secret("file", file), "private key of the client certificate"),
    "insecure-skip-tls-verify": flag(boolean, "skip verification of the server certificate"),
    "insecure-transport": flag(
      boolean,
      "connect without TLS unless an https endpoint or a certificate is specified",
      { fallback: "true" },
    ),
    "dial-timeout": flag(duration(0), "connection timeout for each endpoint", { fallback: "2s" }),
    "command-timeout": flag(duration(0), "maximum time to wait for a response to start", { fallback: "5s" }),
    "keepalive-time": flag(
      duration(0),
      "idle time before a keepalive ping; values below 10s are raised to 10s",
      {
        fallback: "2s",
      },
    ),
    "keepalive-timeout": flag(duration(0), "timeout for keepalive pings", { fallback: "6s" }),
    "max-request-bytes": flag(inBytes(int64), "maximum request size; 0 means 2 MiB"),
    "max-recv-bytes": flag(inBytes(int64), "maximum response size; 0 means 2 GiB"),
    "discovery-srv": flag(text, "domain whose SRV records list the endpoints", { short: "d" }),
    "discovery-srv-name": flag(text, "service name suffix for SRV discovery"),
    "insecure-discovery": flag(boolean, "accept SRV records of endpoints without TLS", { fallback: "true" }),
    debug: flag(boolean, "print the settings and each failed connection"),
  },
  commands: {
    ...keyCommands,
    del: deleteCommand,
    txn: {
      summary: "run a transaction",
      details:
        "Reads three lists from standard input, each terminated by an empty line: comparisons, success requests and failure requests. " +
        "Comparisons use value, version, create, mod or lease with =, !=, < or >. Requests are get, put and del.",
      examples: ["% -i", String.raw`printf 'value("a") = "1"\n\nput a 2\n\nget a\n\n' | %`],
      flags: {
        interactive: flag(boolean, "prompt for each list", { short: "i" }),
        confirm,
        "dry-run": flag(boolean, "only evaluate the comparisons, and show which requests would run", {
          isOurs: true,
        }),
      },
      run: lazy(() => import("./txn"))("txn"),
    },
    watch: {
      summary: "watch a key or range for changes",
      usage: "[key] [range_end] [-- command...]",
      details:
        "The command runs for each change, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE and ETCD_WATCH_REVISION set. " +
        "The keys can also be specified with ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END.",
      offers: ["key", "key"],
      examples: ["% app/ --prefix", "% app/config -- systemctl reload app", "% app/config --list"],
      flags: {
        prefix,
        rev: flag(startPoint, "revision, time or moment to start watching from"),
        "prev-kv": previous,
        decode,
        only: flag(oneOf("put", "delete"), "print only events of this type", { isOurs: true }),
        ...searchFlags,
        list: flag(boolean, "list the clients that are watching the key, and exit", {
          conflicts: ["prefix", "rev", "find", "interactive"],
        }),
        "progress-notify": flag(boolean, "print periodic progress notifications while there are no changes"),
        interactive: flag(boolean, 'read "watch ..." and "progress" from standard input', { short: "i" }),
      },
      run: inSession(async (session) =>
        session.line.isOn("list")
          ? (await import("./watchers")).listWatchers(session)
          : (await import("./watch")).watch(session),
      ),
    },
    ...ourCommands,
    lease: { summary: "manage leases", commands: leaseCommands },
    lock: {
      summary: "hold a lock until interrupted, or while a command runs",
      usage: "<name> [-- command...]",
      details:
        "The command runs with ETCD_LOCK_KEY and ETCD_LOCK_REV set, and its exit code is returned. " +
        "If the lock is lost or cannot be renewed, the command is stopped, and the exit code is 1.",
      examples: ["% deploy -- ./deploy.sh --all", "% --list"],
      flags: {
        list: flag(boolean, "list all locks and elections with their holders"),
        ttl: flag(inSeconds(int64), "time until the lock is released if its holder crashes", {
          fallback: "10",
        }),
      },
      run: inSession(async (session) =>
        session.line.isOn("list")
          ? (await import("./lease-lists")).listLocks(session)
          : (await import("./locks")).lock(session),
      ),
    },
    elect: {
      summary: "campaign in an election, or observe one",
      usage: "<name> [proposal] [-- command...]",
      details:
        "The winner remains the leader until it is interrupted or the command exits. " +
        "If the leadership is lost or cannot be renewed, the command is stopped, and the exit code is 1.",
      examples: ["% scheduler host-1", "% scheduler --listen"],
      flags: { listen: flag(boolean, "observe the election and print each new leader", { short: "l" }) },
      run: locks("elect"),
    },
    member: {
      summary: "manage cluster members",
      details: "Specify a member by name or ID. When run as etcdctl, only IDs are accepted.",
      commands: memberCommands,
    },
    "move-leader": {
      summary: "transfer leadership to another member",
      details: "--endpoints must include the current leader.",
      ...aMember,
      flags: { "dry-run": dryRun },
      run: members("moveLeader"),
    },
    endpoint: {
      summary: "query the health and status of each endpoint",
      flags: { cluster },
      commands: {
        health: {
          summary: "check that each endpoint serves quorum reads and has no alarms",
          examples: ["% --cluster"],
          run: endpoints("health"),
        },
        status: {
          summary: "print the role, database size and Raft index of each endpoint",
          examples: ["% --cluster -w table"],
          run: endpoints("status"),
        },
        hashkv: {
          summary: "print the hash of the key history of each endpoint",
          flags: { rev: flag(readPoint, "last revision to include in the hash") },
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
      summary: "discard the history before a revision, time or moment",
      usage: "<revision>",
      examples: ["% 1200", '% "1 hour ago"'],
      flags: { physical: flag(boolean, "wait until the old revisions are removed from the database") },
      run: maintenance("compaction"),
    },
    defrag: {
      summary: "defragment the database to reclaim disk space",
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
          examples: ["% snapshot.db"],
          run: lazy(() => import("./snapshot"))("save"),
        },
      },
    },
    "make-mirror": {
      summary: "continuously mirror keys to another cluster",
      usage: "<destination>",
      examples: ["% --prefix app/ standby-1:2379"],
      flags: {
        prefix: flag(text, "mirror only the keys with this prefix", { offer: "key" }),
        "dest-prefix": flag(text, "prefix that replaces --prefix in the destination"),
        "no-dest-prefix": flag(boolean, "remove --prefix from the keys in the destination"),
        rev: flag(startPoint, "mirror only the changes since this revision, time or moment"),
        "max-txn-ops": flag(uint64, "maximum operations per transaction in the destination", {
          fallback: "128",
        }),
        "dest-cacert": flag(file, "--cacert for the destination"),
        "dest-cert": flag(file, "--cert for the destination"),
        "dest-key": flag(secret("file", file), "--key for the destination"),
        "dest-insecure-transport": flag(boolean, "--insecure-transport for the destination", {
          fallback: "true",
        }),
        "dest-user": flag(secret("login", text), "--user for the destination"),
        "dest-password": flag(secret("value", text), "--password for the destination"),
      },
      run: lazy(() => import("./mirror"))("makeMirror"),
    },
    auth: {
      summary: "enable or disable authentication",
      commands: {
        enable: { summary: "enable authentication; the root user must exist", run: users("enableAuth") },
        disable: { summary: "disable authentication", run: users("disableAuth") },
        status: { summary: "show whether authentication is enabled", run: users("authStatus") },
        "can-i": {
          summary: "check whether a user can read or write a key or range",
          usage: "<read|write> <key> [range_end]",
          details:
            "Exits with 0 if the access is allowed, and with 1 if it is denied. Testing another user requires the root role.",
          offers: [["read", "write"], "key", "key"],
          isOurs: true,
          examples: ["% write app/config --user alice", "% read app/ --prefix --as alice --user root"],
          flags: {
            ...rangeFlags,
            as: flag(text, "user to test (default: the current user)", { offer: "user" }),
          },
          run: lazy(() => import("./can-i"))("canI"),
        },
      },
    },
    user: { summary: "manage users", commands: userCommands },
    role: { summary: "manage roles and their permissions", commands: roleCommands },
    check: {
      summary: "test a cluster with a standard workload",
      commands: {
        perf: {
          summary: "check write throughput and latency for one minute",
          flags: checkFlags("perf"),
          run: check("perf"),
        },
        datascale: {
          summary: "write many keys and report their memory usage",
          flags: checkFlags("datascale"),
          run: check("dataScale"),
        },
      },
    },
    downgrade: {
      summary: "downgrade an etcd cluster to the previous minor version",
      commands: {
        validate: { summary: "check whether the cluster can be downgraded", ...aDowngrade },
        enable: { summary: "start a downgrade", ...aDowngrade },
        cancel: { summary: "cancel the downgrade in progress", run: aDowngrade.run },
      },
    },
    options: { summary: "print the global flags" },
    ...commonCommands("etcdctl"),
  },
};
