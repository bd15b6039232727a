/** The command `keelson protect`, which manages the prefixes in which range deletes require a confirmation. */
import { BadUsage } from "../../config/bad-usage";
import { base64Of, bytesOf } from "../framework/byte-text";
import { type Command, command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { clusterFlags, Remote } from "../inspect/remote";
import { count, safe } from "../inspect/screen";
import { getBody, sendRequest } from "../rest-request";
import { bytesIn } from "../json-bytes";
import { warnOfWildcard } from "./common";
import { printResult, printTable } from "../result";

const checkWith = "keelson protect list";

function pathOf(prefix: string): `/protected${"" | "64"}/${string}` {
  if (prefix === "") throw new BadUsage("the prefix must not be empty");
  // The audit log shows the path, so base64 is used only if the prefix would need escaping.
  return /^[\w/:-]+$/.test(prefix) ? `/protected/${prefix}` : `/protected64/${base64Of(prefix)}`;
}

const addCommand = command({
  summary: "require confirmation for range deletes in a prefix",
  usage: "<prefix>",
  details:
    "Range deletes that overlap the prefix are then rejected for all clients, unless the request " +
    "confirms the prefix: keelson ctl del --prefix P --confirm P. Writes, single-key deletes and lease " +
    "expiry are not affected.",
  offers: ["key"],
  examples: ["% /registry/"],
  flags: clusterFlags,
  async run({ flags, arguments: [prefix], say }) {
    const path = pathOf(prefix);
    await sendRequest(await Remote.of(flags), { method: "PUT", path, checkWith });
    printResult(flags, { protected: true }, `Protected the prefix "${safe(bytesOf(prefix))}".`);
    warnOfWildcard(prefix, say);
  },
});

const listCommand = command({
  summary: "list the protected prefixes",
  examples: ["%", "% -w json"],
  flags: clusterFlags,
  async run({ flags }) {
    const remote = await Remote.of(flags);
    const list = await getBody(remote, "/protected");
    if (flags.writeOut === "json" || list.prefixes.length === 0)
      return printResult(flags, list, "No protected prefixes. Add one with keelson protect add <prefix>.");
    printTable(
      [
        { head: "PREFIX", cell: (row) => safe(bytesIn(row, "prefix")) },
        { head: "KEYS", right: true, cell: ({ keys }) => count(keys) },
      ],
      list.prefixes,
    );
  },
});

const removeCommand = command({
  summary: "remove the protection of a prefix, without changing its keys",
  usage: "<prefix>",
  offers: ["key"],
  examples: ["% /registry/"],
  flags: clusterFlags,
  async run({ flags, arguments: [prefix] }) {
    const request = { method: "DELETE", path: pathOf(prefix), checkWith, allowsMissing: true } as const;
    const { status } = await sendRequest(await Remote.of(flags), request);
    const shown = `"${safe(bytesOf(prefix))}"`;
    if (status === 404) throw new Failure(1, `the prefix ${shown} is not protected; see ${checkWith}`);
    printResult(flags, { protected: false }, `Removed the protection of ${shown}.`);
  },
});

export const protectCommand: Command = {
  details: "All subcommands require the root role.",
  commands: { add: addCommand, list: listCommand, remove: removeCommand },
};
