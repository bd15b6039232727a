/** The command `keelson moment`, which manages named revisions that stay readable after compaction. */
import { faultOfName } from "../../base/domain/history-point";
import { expiryHint, parseExpiryMs } from "../../base/text/time";
import { BadUsage } from "../../config/bad-usage";
import { BadValue, custom } from "../../config/flag-types";
import type { MomentJson, MomentKeysJson } from "../../rest/operations/moments";
import { base64Of, bytesOf } from "../framework/byte-text";
import { type Command, command, CommandLine } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import { flag, textAs, wholeNumber } from "../framework/flag";
import { isTerminal, print, printBytes, printLines } from "../framework/output";
import { reportFlags } from "../framework/report";
import { describePoint, historyPoint, revisionPath } from "../history-point";
import { clusterFlags, Remote } from "../inspect/remote";
import { bytes, safe } from "../inspect/screen";
import { getBody, sendRequest } from "../rest-request";
import { bytesIn } from "../json-bytes";
import { restoreCommand, restoreFlags } from "../restore/restore";
import { factLines, warnOfWildcard } from "./common";
import { printResult, printTable, timeOf } from "../result";

const checkWith = "keelson moment list";
const pageKeys = 1_000;

/** Parses to RFC 3339, so that a request has the same meaning when it is repeated on another member. */
const expiry = custom("time", (text) => {
  const untilMs = parseExpiryMs(text, Date.now());
  if (untilMs === undefined || untilMs <= Date.now()) throw new BadValue(`"${text}" is not ${expiryHint}`);
  return new Date(untilMs).toISOString();
});
const untilHelp = "when the moment expires: a duration from now, or a time in UTC";

type MomentPath = `/moments/${string}`;

function pathOf(name: string): MomentPath {
  const fault = faultOfName(name);
  if (fault !== undefined) throw new BadUsage(fault);
  return `/moments/${encodeURIComponent(name)}`;
}

async function find(remote: Remote, name: string): Promise<MomentJson> {
  const moment = (await getBody(remote, "/moments")).moments.find((one) => one.name === name);
  if (moment !== undefined) return moment;
  throw new Failure(1, `moment "${safe(name)}" not found; it may have expired (see ${checkWith})`);
}

const keysOf = (moment: MomentJson): string => safe(bytesIn(moment, "prefix")) || "all";

const createCommand = command({
  summary: "name a revision, and keep its keys readable after compaction",
  usage: "<name>",
  details: "No data is copied when the moment is created. Requires the root role.",
  examples: ["% before-deploy", '% last-good --at "10 min ago" --prefix app/ --until 30d'],
  flags: {
    at: flag(historyPoint, "the revision, time or moment to name (default now)"),
    prefix: flag(textAs("prefix"), "retain only the keys with this prefix", { offer: "key" }),
    until: flag(expiry, `${untilHelp} (default 7d)`),
    ...clusterFlags,
  },
  async run({ flags, arguments: [name], say }) {
    const { at, prefix = "", until } = flags;
    const path = pathOf(name);
    const remote = await Remote.of(flags);
    const point = at === undefined ? undefined : await getBody(remote, revisionPath(at));
    const body = { revision: point?.revision, prefix64: base64Of(prefix), until };
    const moment = (await sendRequest(remote, { method: "PUT", path, body, checkWith })).body!;
    const where = safe(describePoint(point ?? { revision: moment.revision, compacted: false }));
    printResult(
      flags,
      moment,
      `Created moment "${safe(name)}" at ${where}. It expires at ${timeOf(moment.until)}.`,
    );
    warnOfWildcard(prefix, say);
  },
});

const listCommand = command({
  summary: "list the moments",
  details: "RETAINED is the size of the compacted versions that the member stores for the moment.",
  examples: ["%", "% -w json"],
  flags: clusterFlags,
  async run({ flags }) {
    const list = await getBody(await Remote.of(flags), "/moments");
    if (flags.writeOut === "json" || list.moments.length === 0)
      return printResult(flags, list, "No moments. Create one with keelson moment create <name>.");
    printTable(
      [
        { head: "NAME", cell: ({ name }) => safe(name) },
        { head: "REVISION", right: true, cell: ({ revision }) => safe(revision) },
        { head: "KEYS", cell: keysOf },
        { head: "CREATED", optional: true, cell: ({ namedAt }) => timeOf(namedAt) },
        { head: "EXPIRES", cell: ({ until }) => timeOf(until) },
        {
          head: "RETAINED",
          right: true,
          cell: ({ lost, keptBytes }) => (lost ? "dropped" : bytes(Number(keptBytes))),
          style: ({ lost }) => (lost ? "red" : undefined),
        },
      ],
      list.moments,
    );
  },
});

/** Reads up to `limit` keys without their values. */
async function listKeys(remote: Remote, path: MomentPath, prefix: string | undefined, limit: number) {
  const keys: MomentKeysJson["keys"] = [];
  const query = new URLSearchParams({ keysOnly: "true", ...(prefix && { prefix64: base64Of(prefix) }) });
  for (;;) {
    query.set("limit", String(Math.min(pageKeys, limit - keys.length)));
    const page = await getBody(remote, `${path}/keys?${query}`);
    keys.push(...page.keys);
    if (page.cursor === undefined || keys.length >= limit) return { keys, more: page.more };
    query.set("cursor", page.cursor);
  }
}

const showCommand = command({
  summary: "show a moment and its keys, or print the value of one key",
  usage: "<name> [key]",
  offers: [[], "key"],
  examples: ["% before-deploy --prefix app/", "% before-deploy app/config > config.json"],
  flags: {
    prefix: flag(textAs("prefix"), "list only the keys with this prefix", { offer: "key" }),
    limit: flag(wholeNumber(0, Number.MAX_SAFE_INTEGER), "maximum number of keys; 0 means no limit", {
      fallback: "100",
    }),
    ...clusterFlags,
  },
  async run({ flags, arguments: [name, key], say }) {
    const path = pathOf(name);
    if (key === "") throw new BadUsage("the key must not be empty");
    if (key !== undefined && flags.prefix !== undefined)
      throw new BadUsage("--prefix cannot be used with a key");
    const remote = await Remote.of(flags);
    const moment = await find(remote, name);
    if (key !== undefined) {
      const [kv] = (await getBody(remote, `${path}/keys?key64=${base64Of(key)}`)).keys;
      if (kv === undefined)
        throw new Failure(1, `key "${safe(bytesOf(key))}" not found in moment "${safe(name)}"`);
      if (flags.writeOut === "json") return printResult(flags, kv);
      const value = bytesIn(kv, "value");
      printBytes(value);
      if (isTerminal(1) && value.at(-1) !== 0x0a) print("\n");
      return;
    }
    const { keys, more } = await listKeys(remote, path, flags.prefix, flags.limit || Infinity);
    if (flags.writeOut === "json") return printResult(flags, { ...moment, keys, more });
    const facts = {
      Moment: safe(moment.name),
      Revision: safe(moment.revision),
      Keys: keysOf(moment),
      Created: timeOf(moment.namedAt) + (moment.user ? ` by ${safe(moment.user)}` : ""),
      Expires: timeOf(moment.until),
      Retained: bytes(Number(moment.keptBytes)),
    };
    printLines([...factLines(facts), ""]);
    if (keys.length === 0) return printLines(["No keys found."]);
    printTable(
      [
        { head: "KEY", cell: (kv) => safe(bytesIn(kv, "key")) },
        { head: "MOD REVISION", right: true, cell: ({ modRevision }) => safe(modRevision) },
      ],
      keys,
    );
    if (more) say("more keys exist; narrow the list with --prefix, or pass --limit 0 to list all of them");
  },
});

const extendCommand = command({
  summary: "change when a moment expires",
  usage: "<name>",
  details:
    "Prompts for confirmation if the new expiry time is earlier than the current expiry time. Requires " +
    "the root role.",
  examples: ["% before-deploy --until 30d", "% before-deploy --until 2099-01-02"],
  flags: { until: flag(expiry, untilHelp, { isRequired: true }), ...confirmFlags, ...clusterFlags },
  async run({ flags, arguments: [name], say }) {
    const path = `${pathOf(name)}/until` as const;
    const { until } = flags;
    const remote = await Remote.of(flags);
    const before = await find(remote, name);
    if (before.lost) throw new Failure(1, `moment "${safe(name)}" was dropped, so it cannot be extended`);
    if (flags.dryRun) {
      const effect = `Moment "${safe(name)}" would expire at ${timeOf(until)} instead of ${timeOf(before.until)}.`;
      return printResult(flags, { ...before, until, dryRun: true }, effect);
    }
    if (Date.parse(until) < Date.parse(before.until)) {
      say(`${timeOf(until)} is earlier than the current expiry time, ${timeOf(before.until)}`);
      await confirm(flags, "Shorten the retention of this moment?");
    }
    const { body } = await sendRequest(remote, {
      method: "PUT",
      path,
      body: { until },
      checkWith,
    });
    printResult(flags, body, `Moment "${safe(name)}" now expires at ${timeOf(body!.until)}.`);
  },
});

const deleteCommand = command({
  summary: "delete a moment, without changing any current keys",
  usage: "<name>",
  details: "Requires the root role.",
  examples: ["% before-deploy", "% before-deploy --yes"],
  flags: { ...confirmFlags, ...clusterFlags },
  async run({ flags, arguments: [name], say }) {
    const path = pathOf(name);
    const remote = await Remote.of(flags);
    const moment = await find(remote, name);
    const { compacted } = await getBody(remote, revisionPath(moment.revision));
    const revision = `Revision ${safe(moment.revision)}`;
    const effect = compacted
      ? `${revision} has been compacted and will no longer be readable. Deleting the moment frees ${bytes(Number(moment.keptBytes))}.`
      : `${revision} remains readable until it is compacted.`;
    if (flags.dryRun) return printResult(flags, { dryRun: true, deleted: false, moment, compacted }, effect);
    if (flags.writeOut === "json") say(effect);
    else printLines([effect]);
    await confirm(flags, `Delete moment "${safe(name)}"?`);
    await sendRequest(remote, { method: "DELETE", path, checkWith });
    printResult(flags, { deleted: true, moment, compacted }, `Deleted moment "${safe(name)}".`);
  },
});

/** `keelson moment restore NAME`, which runs `keelson restore --to NAME` with the flags that apply to a moment. */
const momentRestoreCommand = command({
  summary: "restore the keys of a moment",
  usage: "<name>",
  details:
    "Shows a preview, prompts, and writes the old values as new revisions. " +
    "Keys created after the moment are deleted, unless you pass --keep-added. Requires the " +
    "root role. Exit code: 0 success, 1 failure, 2 invalid usage, 3 some keys were skipped.",
  examples: ["% before-deploy --dry-run", "% before-deploy --prefix app/ --yes"],
  flags: {
    prefix: restoreFlags.prefix,
    "only-key": restoreFlags["only-key"],
    "keep-added": {
      ...restoreFlags["keep-added"],
      help: "keep the keys created after the moment",
    },
    limit: restoreFlags.limit,
    ...confirmFlags,
    ...clusterFlags,
    ...reportFlags,
  },
  run(call) {
    const [name] = call.arguments;
    // Otherwise "5m" or "812" would be restored as a time or a revision.
    const fault = faultOfName(name);
    if (fault !== undefined) throw new BadUsage(fault);
    // `--keys-only` ensures that the store is never replaced as a whole, whatever the source of the keys.
    const line = new CommandLine(restoreCommand, [`--to=${name}`, "--keys-only"]);
    for (const flag of call.line.flags.keys()) for (const text of call.line.all(flag)) line.set(flag, text);
    return restoreCommand.run!({ ...call, line: line.finished(call.environment) });
  },
});

export const momentCommand: Command = {
  details:
    "Commands that accept a time also accept a moment. After compaction, read it with " +
    "restore, export, ctl get, ctl ls or ctl diff.",
  commands: {
    create: createCommand,
    list: listCommand,
    show: showCommand,
    restore: momentRestoreCommand,
    extend: extendCommand,
    delete: deleteCommand,
  },
};
