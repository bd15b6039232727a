/** Declares the key commands that etcdctl does not have, and our additions to `del` and `lease list`. */
import { boolean, oneOf, text } from "../../config/flag-types";
import type { Command } from "../framework/command-line";
import { flag } from "../framework/flag";
import { readPoint, uint64 } from "./common";
import { confirm, keyCommands, prefix } from "./key-commands";
import { del } from "./keys";
import { lazy } from "./lazy";
import { inSession } from "./session";

const changes = lazy(() => import("./changes"));
const copies = lazy(() => import("./copy"));

// `../framework/confirm.ts` has the same flags, but loading it would slow down the start of every command.
export const dryRun = flag(boolean, "show what would change, without changing anything", { isOurs: true });
const yes = flag(boolean, "do not prompt for confirmation", { short: "y", isOurs: true });

export const searchFlags = {
  find: flag(text, 'only keys that contain all of these words or "quoted phrases"', { isOurs: true }),
  values: flag(boolean, "with --find, search values as well as keys"),
  "case-sensitive": flag(boolean, "with --find, match case"),
};
const copyFlags = {
  prefix,
  ...searchFlags,
  overwrite: flag(boolean, "overwrite existing keys"),
  "skip-existing": flag(boolean, "skip keys whose destination already exists"),
  "dry-run": dryRun,
};
const points = "A and B are revisions, times or moment names.";

export const ourCommands: Readonly<Record<string, Command>> = {
  ls: {
    summary: "list one level of keys, or search keys and values",
    usage: "[prefix]",
    details:
      "If a level contains only one prefix, the contents of that prefix are listed instead. --find and " +
      "--sort imply --recursive.",
    offers: ["key"],
    isOurs: true,
    examples: ["%", "% app/", "% --find timeout --values", "% --sort size --limit 10"],
    flags: {
      recursive: flag(boolean, "list all keys under the prefix", { short: "r" }),
      delimiter: flag(text, "separator between levels", { fallback: "/" }),
      ...searchFlags,
      sort: flag(oneOf("size", "version", "revision"), "sort by this field, in descending order"),
      ascending: flag(boolean, "sort in ascending order"),
      limit: flag(uint64, "maximum number of rows"),
      rev: flag(readPoint, "list the keys at this revision, time or moment"),
    },
    run: lazy(() => import("./ls"))("ls"),
  },
  history: {
    summary: "list the versions of a key, newest first",
    usage: "<key>",
    offers: ["key"],
    isOurs: true,
    examples: ["% app/color --limit 10", '% app/color --rev "1 hour ago"'],
    flags: {
      limit: flag(uint64, "maximum number of versions"),
      rev: flag(readPoint, "list only the versions up to this revision, time or moment"),
      decode: flag(
        boolean,
        "show Kubernetes objects as YAML diffs (default on a terminal); ignored if --write-out is set",
      ),
    },
    run: lazy(() => import("./history"))("history"),
  },
  diff: {
    summary: "compare the keys under a prefix between two revisions",
    usage: "--rev <A..B> <prefix>",
    details: points,
    offers: ["key"],
    isOurs: true,
    examples: ["% --rev 7..12 app/", '% --rev "5 min ago" "" --keys-only', "% --rev before-deploy app/"],
    flags: {
      rev: flag(text, "revisions to compare: A..B, or A to compare with the current revision"),
      "keys-only": flag(boolean, "omit the values"),
      decode: flag(boolean, "compare Kubernetes objects as YAML (default on a terminal)"),
    },
    run: lazy(() => import("./diff"))("diff"),
  },
  restore: {
    summary: "restore a key or a prefix to an earlier revision",
    usage: "<key> --rev <A[..B]>",
    details:
      `${points} The value is written as a new revision, and an existing key keeps its current lease. A deleted key ` +
      "gets its earlier lease, or none if that has expired. With " +
      "--prefix or A..B, leases are restored too, and keys created after A are deleted. " +
      "A key is skipped if it was modified after B, its lease has expired, or it may belong to a lock; the exit code is then 3. " +
      "Restoring a prefix shows a preview, prompts, and uses transactions of up to 64 keys.",
    offers: ["key"],
    isOurs: true,
    examples: ["% app/color --rev 7", '% --prefix app/ --rev "5 min ago" --dry-run'],
    flags: {
      rev: flag(text, "revision to restore: A, or A..B to skip the keys that were written after B"),
      prefix,
      "if-mod-revision": flag(
        uint64,
        "fail unless the key was last modified at this revision; 0 means that the key must not exist",
      ),
      confirm,
      yes,
      "dry-run": dryRun,
    },
    run: changes("restore"),
  },
  edit: {
    summary: "edit a value in $EDITOR",
    usage: "<key>",
    details:
      "Warns if valid JSON or YAML becomes invalid. " +
      "If another client changes the key while you edit it, nothing is written and your text is saved to a file.",
    offers: ["key"],
    isOurs: true,
    examples: ["% app/config", "EDITOR='code --wait' % app/config"],
    run: changes("edit"),
  },
  copy: {
    summary: "copy a value to another key",
    usage: "<key> <new_key>",
    details:
      "Leases are not copied, and the keys of locks and elections are skipped. A prefix is copied in transactions of up to 64 keys.",
    offers: ["key", "key"],
    isOurs: true,
    examples: ["% app/color app/old-color", "% --prefix staging/ production/ --skip-existing"],
    flags: copyFlags,
    run: copies("copy"),
  },
  rename: {
    summary: "move a value and its lease to another key",
    usage: "<key> <new_key>",
    details:
      "The keys of locks and elections are skipped. A prefix is renamed in transactions of up to 64 keys. Moving keys out of a protected prefix requires --confirm.",
    offers: ["key", "key"],
    isOurs: true,
    examples: ["% app/color app/theme", "% --prefix app/ shop/"],
    flags: { ...copyFlags, confirm },
    run: copies("rename"),
  },
};

/** Separate from `keyCommands`, because the requests of `txn` must not accept these flags. */
export const deleteCommand: Command = {
  ...keyCommands["del"]!,
  details:
    "With --find, the matching keys are listed for confirmation, and deleted in transactions of up to 64 keys.",
  flags: { ...keyCommands["del"]!.flags, ...searchFlags, yes, "dry-run": dryRun },
  run: inSession(async (session) => {
    const { line } = session;
    const listsFirst =
      line.isOn("dry-run") || Object.keys(searchFlags).some((name) => line.given(name) !== undefined);
    return listsFirst ? (await import("./delete-matches")).deleteMatches(session) : del(session);
  }),
};

const detailFlags = {
  detail: flag(
    boolean,
    "also print the TTL and keys of each lease; implied by --find, --sort, --descending and --limit",
  ),
  find: flag(text, "only leases whose ID or keys contain these words", { isOurs: true }),
  sort: flag(oneOf("expiry", "granted", "ttl", "keys"), "field to sort by", { isOurs: true }),
  descending: flag(boolean, "sort in descending order"),
  limit: flag(uint64, "maximum number of leases, up to 1000", { isOurs: true }),
};

export const leaseListCommand: Command = {
  summary: "list all leases",
  examples: ["%", "% --detail", "% --find services/ --sort keys --descending"],
  flags: detailFlags,
  run: inSession(async (session) =>
    Object.keys(detailFlags).some((name) => session.line.given(name) !== undefined)
      ? (await import("./lease-lists")).leaseDetails(session)
      : (await import("./leases")).list(session),
  ),
};
