/** `keelson import`: uploads a file, shows the member's preview, and follows the job that writes the keys. */
import { createReadStream } from "node:fs";
import { basename } from "node:path";
import { messageOf } from "../../base/errors";
import { bytesOf, countOf, plural, written } from "../../base/text/format";
import { formatChoices, formatTitles, importFileBytesMax } from "../../bulk/files/formats";
import type { WriteJobResult } from "../../bulk/write-job";
import { BadUsage } from "../../config/bad-usage";
import { boolean, oneOf } from "../../config/flag-types";
import type { ImportJson } from "../../rest/operations/import-export";
import { objectWarnings } from "../../service/write-back/tally";
import { plainLine } from "../../values/visible";
import { withQuery } from "../backup/common";
import { prefixQuery } from "../framework/byte-text";
import { command } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import { flag, inGroup, textAs, wholeNumber } from "../framework/flag";
import { readRest } from "../framework/input";
import { complain, printLines } from "../framework/output";
import { whileWaiting } from "../framework/progress";
import { progressOf, type ReportFlags, reportFlags } from "../framework/report";
import { plainScreen, table } from "../framework/screen";
import { Remote, remoteFlags } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { followJob, type RemoteJob } from "../rest-job";
import { sendRequest } from "../rest-request";
import { bytesIn } from "../json-bytes";
import { printResult } from "../result";

/** Uploading, parsing and comparing a large file takes longer than a usual request. */
const planTimeoutMs = 6 * 60_000;

export const importCommand = command({
  usage: "<file>",
  offers: ["file"],
  details:
    "Shows the keys and values that the file would add or change, prompts for confirmation, and writes " +
    "them in batches. Existing keys are skipped unless you pass --overwrite. Use - to read from " +
    "standard input. Exit code: 0 success, 1 failure, 2 invalid usage, 3 some keys were skipped, " +
    "or Kubernetes controllers must be restarted.",
  notes: `Formats (detected automatically):
  json-map      {"app/port": "5432"}; nested keys are joined with /
  yaml          app/port: 5432; nested keys are joined with /
  env           PORT=5432
  json-list     keelson export, or objects with "key" and "value"
  etcdctl       etcdctl get (single-line values only; omit --format for --hex)
  etcdctl-json  etcdctl get -w json
  consul        consul kv export`,
  examples: [
    "% config.yaml --dry-run",
    "% .env --prefix config/web/",
    "% keys.ndjson --overwrite --yes -w json",
  ],
  flags: {
    prefix: flag(textAs("prefix"), "prefix to prepend to every key", { offer: "key" }),
    overwrite: flag(boolean, "overwrite existing keys that have a different value"),
    format: flag({ ...oneOf(...formatChoices), placeholder: "format" }, "file format", {
      offer: formatChoices,
    }),
    encoding: flag(
      textAs("name"),
      "character encoding, such as shift_jis; Unicode and Windows-1252 are detected automatically",
    ),
    "index-lists": flag(boolean, "import list items as numbered keys, such as hosts/0"),
    limit: flag(wholeNumber(0, 1_000), "maximum number of keys to list (default 20, or 0 with --yes)"),
    ...confirmFlags,
    ...inGroup("Connection", remoteFlags),
    ...reportFlags,
  },
  async run({ flags, arguments: [path], say }) {
    const file = await readInput(path);
    const remote = await Remote.of(flags);
    const isJson = flags.writeOut === "json";
    const { overwrite, format, encoding, indexLists } = flags;
    const scope = flags.prefix === undefined ? {} : prefixQuery(flags.prefix);
    // With --yes, the output is likely to end up in a log, and the values may be secrets.
    const limit = flags.limit ?? (flags.yes && !flags.dryRun ? 0 : undefined);
    const send = async (step: { dryRun?: true; unchangedSince?: string }) => {
      const all = { name: basename(path), ...scope, overwrite, format, encoding, indexLists, limit, ...step };
      const request = sendRequest(remote, {
        method: "POST",
        path: withQuery("/import", all),
        body: file,
        headers: { "keelson-attended": "true" },
        isReadOnly: step.dryRun === true,
        showsFix: true,
        timeoutMinMs: planTimeoutMs,
        checkWith: "--dry-run",
      });
      const { body, client } = await (flags.noProgress ? request : whileWaiting("Comparing keys", request));
      return { plan: body!, client };
    };

    let { plan, client } = await send(flags.dryRun || !flags.yes ? { dryRun: true } : {});
    const pending = pendingOf(plan);
    const prompts = !flags.dryRun && !flags.yes && pending > 0;
    if (!isJson) printLines(previewLines(plan));
    else if (prompts) complain(previewLines(plan).join("\n"));
    for (const warning of plan.warnings) complain(`Warning: ${safe(warning)}`);
    if (plan.rejection !== undefined) {
      if (isJson && flags.dryRun) printResult(flags, plan);
      throw new Failure(1, safe(`${plan.rejection}; raise the quota, or import fewer keys`));
    }
    if (flags.dryRun) return printResult(flags, plan, `Dry run: ${plural(pending, "key")} would be written.`);
    if (prompts) {
      await confirm(flags, `Import ${plural(pending, "key")}?`);
      ({ plan, client } = await send({ unchangedSince: plan.revision }));
    }

    const job = await resultOf(plan, { remote, client }, flags);
    const conflicts = plan.conflicts + job.conflicts;
    printResult(
      flags,
      { ...plan, ...job, dryRun: false, conflicts },
      job.written === 0
        ? "No keys were imported."
        : `Imported ${plural(job.written, "key")} (revision ${job.revision}).`,
    );
    const warnings = [...objectWarnings(job), ...conflictWarnings(conflicts)];
    for (const warning of warnings) say(safe(warning));
    return warnings.length === 0 ? 0 : 3;
  },
});

async function resultOf(
  plan: ImportJson,
  member: Omit<RemoteJob, "id">,
  flags: ReportFlags,
): Promise<WriteJobResult> {
  if (plan.job === undefined)
    return { written: 0, conflicts: 0, firstConflicts: [], revision: plan.revision };
  return (await followJob(
    { ...member, id: plan.job },
    {
      what: "the import",
      progress: progressOf(flags, "keys"),
      ifIncomplete: "keys that were already written remain, and running the command again imports the rest",
      checkWith: "--dry-run",
    },
  )) as WriteJobResult;
}

const pendingOf = ({ added, changed, skipped, withheld = 0 }: ImportJson): number =>
  added + changed - skipped - withheld;

const conflictWarnings = (count: number): string[] =>
  count === 0
    ? []
    : [
        `skipped ${plural(count, "key")} that another client modified during the import; run the command again to review`,
      ];

async function readInput(path: string): Promise<Buffer> {
  if (path === "-") return readRest(importFileBytesMax);
  let file: Buffer;
  try {
    // A stream also works for pipes and devices, whose size is unknown.
    file = Buffer.concat(await createReadStream(path, { end: importFileBytesMax }).toArray());
  } catch (error) {
    // Node's messages have the form "ENOENT: no such file or directory, open 'PATH'".
    throw new BadUsage(`cannot read ${path}: ${messageOf(error).replace(/^E[A-Z]+: ([^,]+),.*/s, "$1")}`);
  }
  if (file.length > importFileBytesMax) throw new BadUsage(`${path} is larger than 32 MiB; split the file`);
  return file;
}

type PreviewKey = ImportJson["preview"][number];

function valueText({ value, value64, bytes }: PreviewKey): string {
  if (value === undefined && value64 === undefined) return "(secret, hidden)";
  const size = written(bytesOf(bytes));
  if (value === undefined || value.includes("\0")) return `(binary, ${size})`;
  const characters = [...value].slice(0, 60).join("");
  // Quotes make empty values and outer spaces visible.
  const shown = plainLine(Buffer.from(JSON.stringify(characters)), Infinity);
  return Buffer.byteLength(characters) < bytes ? `${shown}… (${size})` : shown;
}

function previewLines({
  format,
  encoding,
  keys,
  added,
  changed,
  unchanged,
  skipped,
  preview,
}: ImportJson): string[] {
  const action = ({ change }: PreviewKey): string =>
    change === "added" ? "add" : skipped > 0 ? "skip" : "overwrite";
  const rows = table<PreviewKey>(
    [
      { head: "ACTION", cell: action },
      { head: "KEY", cell: (row) => plainLine(bytesIn(row, "key")) },
      { head: "VALUE", cell: valueText },
    ],
    preview,
    plainScreen,
  );
  const unlisted = added + changed - preview.length;
  const more = unlisted > 0 ? [`… and ${plural(unlisted, "more key")}; use --limit to list more`] : [];
  return [
    safe(`Format: ${formatTitles[format]} (${encoding.toUpperCase()}), ${plural(keys, "key")}`),
    ...(preview.length === 0 ? [] : ["", ...rows, ...more, ""]),
    `Added: ${countOf(added)}, changed: ${countOf(changed)}${skipped > 0 ? " (skipped without --overwrite)" : ""}, unchanged: ${countOf(unchanged)}`,
  ];
}
