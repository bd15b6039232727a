/** The command `keelson rollback`: writes that are rolled back automatically unless they are confirmed in time. */
import { BadUsage } from "../../config/bad-usage";
import { inSeconds } from "../../config/flag-units";
import type { RollbacksJson } from "../../rest/operations/rollbacks";
import { base64Of, bytesOf } from "../framework/byte-text";
import { type Command, command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { flag, matching, wholeNumber } from "../framework/flag";
import { readRest } from "../framework/input";
import { clusterFlags, Remote } from "../inspect/remote";
import { safe, span } from "../inspect/screen";
import { getBody, sendRequest } from "../rest-request";
import { bytesIn } from "../json-bytes";
import { printResult, printTable, timeOf } from "../result";

/** The server's limit. Importing it would load the service. */
const secondsMax = 86_400;
/** Far above usual request limits, so that endless input cannot fill the memory. */
const inputBytesMax = 64 * 1024 ** 2;

const leaseId = matching("lease", /^[\da-f]{1,16}$/i, "a lease ID of up to 16 hexadecimal digits");

const listPending = (remote: Remote): Promise<RollbacksJson> => getBody(remote, "/rollbacks");

const putCommand = command({
  summary: "write a key, and roll it back unless the change is confirmed",
  usage: "<key> [value]",
  details:
    "Use this for a change that could lock you out. When the timeout expires, the cluster restores the " +
    "previous value, or deletes the key if it is new. The rollback is canceled if you run keelson " +
    "rollback keep or the key is written again. If the value is omitted, it is read from standard " +
    "input.",
  offers: ["key"],
  examples: ["% routes/default 192.0.2.1", "% firewall/rules --after 90s  # reads standard input"],
  flags: {
    after: flag(inSeconds(wholeNumber(1, secondsMax)), "time until the rollback, at most 1d", {
      fallback: "5m",
    }),
    lease: flag(leaseId, "attach the key to this lease", { offer: "lease" }),
    "if-mod-revision": flag(
      wholeNumber(0, Number.MAX_SAFE_INTEGER),
      "write only if the key has this mod revision; 0 means that the key must not exist",
    ),
    ...clusterFlags,
  },
  async run({ flags, arguments: [key, value] }) {
    if (key === "") throw new BadUsage("the key must not be empty");
    const remote = await Remote.of(flags);
    const { body } = await sendRequest(remote, {
      method: "POST",
      path: "/rollbacks",
      body: {
        key64: base64Of(key),
        value64:
          value === undefined ? (await readRest(inputBytesMax)).toString("base64url") : base64Of(value),
        seconds: flags.after,
        lease: flags.lease,
        ifModRevision: flags.ifModRevision?.toString(),
      },
      checkWith: "keelson rollback list",
    });
    const revision = safe(body!.revision);
    printResult(
      flags,
      body,
      `Wrote "${safe(bytesOf(key))}" at revision ${revision}. The change will be rolled back in ${span(1_000 * flags.after)}.`,
      `To confirm the change, run: keelson rollback keep --revision ${revision}`,
    );
  },
});

const listCommand = command({
  summary: "list the pending rollbacks of the keys that you can read",
  examples: ["%", "% -w json"],
  flags: clusterFlags,
  async run({ flags }) {
    const list = await listPending(await Remote.of(flags));
    if (flags.writeOut === "json" || list.rollbacks.length === 0)
      return printResult(flags, list, "No pending rollbacks.");
    printTable(
      [
        { head: "KEY", cell: (row) => safe(bytesIn(row, "key")) },
        { head: "REVISION", right: true, cell: ({ revision }) => safe(revision) },
        {
          head: "ACTION",
          cell: ({ previousRevision: from }) =>
            from === "0" ? "delete the key" : `restore revision ${safe(from)}`,
        },
        { head: "DUE", cell: ({ until }) => timeOf(until) },
        { head: "TIME LEFT", right: true, cell: ({ leftMs }) => span(leftMs) },
      ],
      list.rollbacks,
    );
  },
});

function endCommand(how: "keep" | "roll-back", summary: string): Command {
  return command({
    summary,
    usage: "[key]",
    details:
      "Specify either the key or --revision. Using --revision ensures that a later change to the same " +
      "key is not affected.",
    offers: ["key"],
    examples: ["% routes/default", "% --revision 812"],
    flags: {
      revision: flag(wholeNumber(1, Number.MAX_SAFE_INTEGER), "the revision of the change"),
      ...clusterFlags,
    },
    async run({ flags, arguments: [key] }) {
      if ((key === undefined) === (flags.revision === undefined))
        throw new BadUsage("specify either a key or --revision");
      const remote = await Remote.of(flags);
      const subject = key === undefined ? `revision ${flags.revision}` : `"${safe(bytesOf(key))}"`;
      const notPending = new Failure(
        1,
        `no pending rollback for ${subject}; the change may already have been confirmed, rolled back or ` +
          "overwritten (see keelson ctl history)",
      );
      const revision =
        key === undefined
          ? flags.revision
          : (await listPending(remote)).rollbacks.find((one) => bytesIn(one, "key").equals(bytesOf(key)))
              ?.revision;
      if (revision === undefined) throw notPending;
      const { status, body } = await sendRequest(remote, {
        method: "POST",
        path: `/rollbacks/${encodeURIComponent(revision)}/${how}`,
        checkWith: "keelson rollback list and keelson ctl history",
        allowsMissing: true,
      });
      if (status === 404) throw notPending;
      const change = `the change ${key === undefined ? "at" : "to"} ${subject}`;
      printResult(
        flags,
        body,
        how === "keep"
          ? `Confirmed ${change}.`
          : `Rolled back ${change}. The current revision is ${safe(body!.revision)}.`,
      );
    },
  });
}

export const rollbackCommand: Command = {
  commands: {
    put: putCommand,
    list: listCommand,
    keep: endCommand("keep", "confirm a change, and cancel its rollback"),
    now: endCommand("roll-back", "roll back a change immediately"),
  },
};
