/** The command `keelson quota`, which sets, lists and removes the quotas of prefixes and users. */
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import { limitText, type QuotaTarget, targetText } from "../../base/domain/quota";
import { BadUsage } from "../../config/bad-usage";
import { boolean } from "../../config/flag-types";
import type { QuotaJson } from "../../rest/operations/quotas";
import {
  BadQuota,
  checkTarget,
  optionOf,
  quotaFields,
  type QuotaInput,
  readAmounts,
} from "../../service/quotas/quota-input";
import { limitUsages } from "../../service/quotas/quota-usage";
import { bytesOf } from "../framework/byte-text";
import { type Command, command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { flag, inGroup, textAs, type ValuesOf } from "../framework/flag";
import { printLines, type Style } from "../framework/output";
import { clusterFlags, Remote } from "../inspect/remote";
import { count, percent, safe } from "../inspect/screen";
import { getBody, sendRequest } from "../rest-request";
import { printResult, printTable } from "../result";
import { warnOfWildcard } from "../safeguards/common";
import { bytesIn } from "../json-bytes";

const checkWith = "keelson quota list";
const targetFlags = {
  prefix: flag(textAs("prefix"), "the key prefix that the quota applies to", {
    offer: "key",
    conflicts: ["for-user"],
  }),
  "for-user": flag(textAs("name"), "the user or certificate name that the quota applies to", {
    offer: "user",
  }),
};
const limitFlags = inGroup("Limits", {
  bytes: flag(textAs("size"), "total size of the keys and values in a prefix, such as 500MB or 2GiB"),
  keys: flag(textAs("number"), "number of keys in a prefix"),
  "requests-per-second": flag(textAs("number"), "request rate, per member"),
  "write-bytes-per-second": flag(textAs("size"), "write rate, per member"),
  watches: flag(textAs("number"), "open watches, per member"),
  leases: flag(textAs("number"), "number of leases, cluster-wide"),
  weight: flag(textAs("number"), "weight in fair scheduling, from 0.01 to 100 (default 1)"),
  "warn-only": flag(boolean, "report requests that exceed a limit, but do not reject them"),
});
const exitCodes = "Exit code: 0 success, 1 failure, 2 invalid usage.";
const styles: Readonly<Record<string, Style>> = { warning: "yellow", exceeded: "red" };

/** Reports a {@link BadQuota} under the name of its flag. */
function checkFlags(check: () => void): void {
  try {
    check();
  } catch (error) {
    throw error instanceof BadQuota ? new BadUsage(`${optionOf(error.field)} ${error.problem}`) : error;
  }
}

function readTarget({ prefix, forUser }: ValuesOf<typeof targetFlags>): QuotaTarget {
  if (prefix === undefined && forUser === undefined)
    throw new BadUsage("--prefix or --for-user is required (--user is the user to log in as)");
  const target: QuotaTarget =
    prefix === undefined
      ? { kind: "user", name: forUser! }
      : { kind: "prefix", name: toBinaryString(bytesOf(prefix)) };
  checkFlags(() => checkTarget(target));
  return target;
}

function queryOf({ kind, name }: QuotaTarget): `?${string}` {
  return kind === "user"
    ? `?user=${encodeURIComponent(name)}`
    : `?prefix64=${Buffer.from(fromBinaryString(name)).toString("base64url")}`;
}

function nameOf(quota: QuotaJson): string {
  return quota.user === undefined ? `prefix ${safe(bytesIn(quota, "prefix"))}` : `user ${safe(quota.user)}`;
}

/** One row for each limit. A quota's name and state are in its first row. */
function printQuotas(quotas: readonly QuotaJson[]): void {
  const rows = quotas.flatMap((quota) => {
    const { weight } = quota.limits;
    return [
      ...limitUsages(quota).map(({ limit, text, ratio }) => [limitText(limit), text, percent(ratio)]),
      ...(weight === undefined ? [] : [["weight", String(weight), ""]]),
    ].map(([limit = "", usage = "", used = ""], at) => ({ quota, limit, usage, used, isFirst: at === 0 }));
  });
  printTable(
    [
      { head: "QUOTA", cell: ({ quota }) => nameOf(quota) },
      { head: "LIMIT", cell: ({ limit }) => limit },
      { head: "USAGE", right: true, cell: ({ usage }) => usage },
      { head: "USED", right: true, cell: ({ used }) => used },
      {
        head: "STATE",
        cell: ({ quota, isFirst }) =>
          isFirst ? safe(quota.state) + (quota.limits.warnOnly === true ? " (warn only)" : "") : "",
        style: ({ quota }) => styles[quota.state],
      },
      {
        head: "OVER LIMIT",
        right: true,
        optional: true,
        cell: ({ quota, isFirst }) => (isFirst ? count(quota.exceeded) : ""),
      },
    ],
    rows,
  );
}

const setCommand = command({
  summary: "create a quota, or change some of its limits",
  details:
    'Limits that you omit are unchanged. Use the value "none" to remove a limit. A limit below the current usage ' +
    `blocks further growth, but does not delete any data. ${exitCodes}`,
  examples: [
    "% --prefix /registry/events/ --bytes 500MB",
    "% --for-user alice --requests-per-second 200",
    "% --for-user alice --watches none --warn-only",
  ],
  flags: { ...targetFlags, ...limitFlags, ...clusterFlags },
  async run({ flags, say }) {
    const target = readTarget(flags);
    const input: QuotaInput = Object.fromEntries(quotaFields.map((field) => [field, flags[field]]));
    if (Object.values(input).every((value) => value === undefined))
      throw new BadUsage("at least one limit is required, such as --bytes or --requests-per-second");
    // Only the member knows whether any limit remains after "none".
    checkFlags(() => readAmounts(target, input));
    const remote = await Remote.of(flags);
    const { body } = await sendRequest(remote, {
      method: "PUT",
      path: `/quotas${queryOf(target)}&merge`,
      body: input,
      checkWith,
    });
    if (flags.writeOut === "json") return printResult(flags, body);
    const quota = body!;
    printQuotas([quota]);
    if (quota.limits.warnOnly !== true && limitUsages(quota).some(({ ratio }) => ratio > 1))
      say("usage already exceeds the limit: writes that increase it will be rejected; no data was deleted");
    warnOfWildcard(flags.prefix ?? "", say);
  },
});

const listCommand = command({
  summary: "show the quotas and their usage",
  details: `OVER LIMIT counts the requests that exceeded a limit since the members started. ${exitCodes}`,
  examples: ["%", "% -w json"],
  flags: clusterFlags,
  async run({ flags, say }) {
    const remote = await Remote.of(flags);
    const list = await getBody(remote, "/quotas");
    if (flags.writeOut === "json") return printResult(flags, list);
    if (list.quotas.length === 0) printLines(["No quotas."]);
    else printQuotas(list.quotas);
    if (list.unreachable.length > 0)
      say(
        safe(
          `no response from ${list.unreachable.join(", ")}: rates, watches and rejections may be undercounted`,
        ),
      );
  },
});

const removeCommand = command({
  summary: "remove a quota with all its limits",
  details: "Exit code: 0 success, 1 failure or quota not found, 2 invalid usage.",
  examples: ["% --prefix /registry/events/", "% --for-user alice"],
  flags: { ...targetFlags, ...clusterFlags },
  async run({ flags }) {
    const target = readTarget(flags);
    const { status } = await sendRequest(await Remote.of(flags), {
      method: "DELETE",
      path: `/quotas${queryOf(target)}`,
      checkWith,
      allowsMissing: true,
    });
    if (status === 404) throw new Failure(1, `${targetText(target)} has no quota; see keelson quota list`);
    printResult(flags, { removed: true }, `Removed the quota on ${targetText(target)}.`);
  },
});

export const quotaCommand: Command = {
  examples: ["% set --prefix /registry/events/ --bytes 500MB", "% list"],
  commands: { set: setCommand, list: listCommand, remove: removeCommand },
};
