/** Suggests the command that a user probably meant. It loads the tree of `ctl`, so the server does not import it. */
import { nearestName } from "../config/nearest";
import { refusal } from "../config/parse";
import { ctlTree } from "./ctl/tree";
import { helpTopics, topLevelWords } from "./help";

export interface UnknownCommand {
  readonly kind: "unknown";
  readonly words: readonly string[];
  /** True if the words followed `keelson help`. */
  readonly isHelpTopic: boolean;
}

/** Subcommands of etcd's executable that do not exist here. */
const etcdCommands: ReadonlySet<string> = new Set(["gateway", "grpc-proxy"]);

/** Words that other tools use. */
const synonyms = {
  etcdctl: "ctl",
  kv: "ctl",
  set: "ctl put",
  delete: "ctl del",
  rm: "ctl del",
  list: "ctl ls",
  mv: "ctl rename",
  start: "server",
  run: "server",
  flags: "server",
};

/** Subcommands of `ctl member` that managed mode replaces with its own. */
const managedChanges: ReadonlySet<string | undefined> = new Set(["add", "remove"]);

/** The leading words that are safe to echo in an error: they need no quotes, and precede any password flag. */
function repeatable(words: readonly string[]): readonly string[] {
  const end = words.findIndex((word) => !/^[\w./=-]{1,80}$/.test(word) || /^-.*password/.test(word));
  return end < 0 ? words : [...words.slice(0, end), "..."];
}

export function refuseUnknown({ words: [typed = "", ...rest], isHelpTopic }: UnknownCommand) {
  if (etcdCommands.has(typed)) return refusal(`etcd's ${typed} command is not supported`);
  const own = [...topLevelWords.map(({ word }) => word), ...(isHelpTopic ? helpTopics : [])];
  const ofCtl = Object.keys(ctlTree.commands!).filter((word) => !own.includes(word));
  const meanings = new Map([
    ...own.map((word) => [word, word] as const),
    ...ofCtl.map((word) => [word, `ctl ${word}`] as const),
    ...Object.entries(synonyms),
  ]);
  const nearest = nearestName(typed, meanings.keys());
  const quoted = (command: string) =>
    `"${[isHelpTopic ? "keelson help" : "keelson", command, ...repeatable(rest)].join(" ")}"`;
  const meaning = nearest && meanings.get(nearest);
  const hint = !meaning
    ? 'run "keelson --help" for a list of commands'
    : meaning === "ctl member" && managedChanges.has(rest[0])
      ? `did you mean ${quoted("managed")}? Without managed mode, use ${quoted(meaning)}`
      : `did you mean ${quoted(meaning)}?`;
  return refusal(`unknown ${isHelpTopic ? "help topic" : "command"} "${typed}"; ${hint}`);
}
