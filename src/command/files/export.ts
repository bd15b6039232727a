/** `keelson export`: downloads keys and values to a file or to standard output. */
import { statSync } from "node:fs";
import { messageOf } from "../../base/errors";
import { bytesOf, countOf, plural, written } from "../../base/text/format";
import { exportFormats, importFileBytesMax, importKeysMax } from "../../bulk/files/formats";
import { BadUsage } from "../../config/bad-usage";
import { boolean, oneOf } from "../../config/flag-types";
import { queryTextOf } from "../backup/common";
import { prefixQuery } from "../framework/byte-text";
import { command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { file, flag, inGroup, textAs, type ValuesOf } from "../framework/flag";
import { complain, isTerminal, print } from "../framework/output";
import { withProgress } from "../framework/progress";
import { progressOf, reportFlags } from "../framework/report";
import { describePoint, historyPoint, revisionPath } from "../history-point";
import { Remote, remoteFlags } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { getBody, keepFailure, sendRequest } from "../rest-request";
import { printResult } from "../result";
import { PartialFile } from "../snapshot/partial-file";
import type { ResponseOf } from "../rest-operations";

const idleTimeoutMs = 60_000;
/** Extensions of formats that cannot be exported. Such a file name would be misleading. */
const unsupportedExtensions: ReadonlySet<string> = new Set([
  "csv",
  "env",
  "gz",
  "ini",
  "toml",
  "tsv",
  "xml",
  "zip",
]);

const searchFlags = {
  find: flag(textAs("text"), 'export only keys that contain all of these words or "quoted phrases"'),
  values: flag(boolean, "with --find, search values as well as keys"),
  "case-sensitive": flag(boolean, "with --find, match case"),
};

export const exportCommand = command({
  usage: "[prefix]",
  offers: ["key"],
  details:
    "Exports the keys with the specified prefix (by default, all keys) as of a single revision. Every " +
    'format preserves binary data and can be read by "keelson import". Leases, history, users and ' +
    "roles are not exported; to back them up, save a snapshot.",
  examples: [
    "% config/ --format yaml",
    "% config/ --output keys.ndjson",
    '% --at "5 min ago" --output keys.json',
  ],
  conventions: { ignoredOutputErrors: "none" },
  flags: {
    prefix: flag(textAs("prefix"), "same as the prefix argument", { offer: "key" }),
    ...searchFlags,
    output: flag(file, "write to this file instead of standard output", { short: "o" }),
    format: flag(
      oneOf(...exportFormats),
      "file format (default: inferred from the extension of --output, otherwise ndjson)",
    ),
    at: flag(historyPoint, "export the keys as of this revision, time or moment"),
    ...inGroup("Connection", remoteFlags),
    ...reportFlags,
  },
  async run({ flags, arguments: [argument] }) {
    if (argument !== undefined && flags.prefix !== undefined)
      throw new BadUsage("specify the prefix either as an argument or with --prefix, not both");
    const prefix = argument ?? flags.prefix ?? "";
    const search = searchQueryOf(flags);
    const output = flags.output === "-" ? undefined : flags.output;
    const isJson = flags.writeOut === "json";
    const extension = /\.(\w+)$/
      .exec(output ?? "")?.[1]
      ?.toLowerCase()
      .replace("yml", "yaml");
    if (flags.format === undefined && unsupportedExtensions.has(extension ?? ""))
      throw new BadUsage(`--output: cannot export to a .${extension} file; use .ndjson, .json or .yaml`);
    const format =
      flags.format ??
      exportFormats.find((one) => one === extension) ??
      (isJson && output === undefined ? "json" : "ndjson");
    using target = output === undefined ? undefined : createFile(output);
    const remote = await Remote.of(flags);
    const range = `?${queryTextOf(prefixQuery(prefix))}${search}` as const;
    const point = flags.at === undefined ? undefined : await getBody(remote, revisionPath(flags.at));
    const at = point === undefined ? "" : `&revision=${point.revision}`;
    const moment = point?.compacted ? point.moment : undefined;
    const counting =
      search === ""
        ? (`/keys${range}${at}&countOnly=true` as const)
        : (`/keys/search${range}${at}&limit=1` as const);
    // Counting first selects a member that responds. The keys of a compacted moment cannot be counted in advance.
    const { body, client } = await sendRequest(remote, {
      method: "GET",
      path: moment ? revisionPath(moment) : counting,
      ...(search !== "" && { timeoutMinMs: idleTimeoutMs }),
    });
    const revision = point?.revision ?? body!.revision;
    const total = keyCountIn(body!);
    const path =
      `/export${range}&${moment ? `time=${encodeURIComponent(moment)}` : `revision=${revision}`}&format=${format}` as const;
    const progress = progressOf(
      { ...flags, noProgress: flags.noProgress || (target === undefined && isTerminal(1)) },
      "keys",
    );
    let [bytes, tail] = [0, ""];
    await withProgress(async (report) => {
      const decoder = new TextDecoder();
      let entries = 0;
      const request = { method: "GET", path, client, downloadFrom: 0, timeoutMinMs: idleTimeoutMs } as const;
      for await (const piece of (await sendRequest(remote, request)).pieces!) {
        const text = decoder.decode(piece, { stream: true });
        if (target === undefined) print(text);
        else target.append(piece);
        bytes += piece.length;
        tail = (tail + text).slice(-64);
        // In every format, only the first line of an entry is not indented.
        entries += text.match(/\n(?![ #\n])/g)?.length ?? 0;
        if (total > 0) report(Math.min(entries, total), total);
      }
    }, progress).catch((error: unknown) => {
      throw new Failure(1, `the export did not complete: ${keepFailure(error).message}`);
    });
    target?.commit();
    // In every format, the last number is the count of keys.
    const keys = moment ? Number(/(\d+)\D*$/.exec(tail)?.[1]) : total;

    if (keys > importKeysMax || bytes > importFileBytesMax)
      complain(
        `Warning: this export exceeds the import limit of 32 MiB or ${countOf(importKeysMax)} keys. To import it later, export smaller prefixes.`,
      );
    const summary = `Exported ${plural(keys, "key")} (${written(bytesOf(bytes))}) at ${describePoint(point ?? { revision, compacted: false })}`;
    if (output !== undefined)
      printResult(flags, { file: output, format, revision, keys, bytes }, safe(`${summary} to ${output}.`));
    else if (flags.at !== undefined && !isJson) complain(safe(`${summary}.`));
  },
});

/** Zero if the response has no count, as for a moment. */
function keyCountIn(body: ResponseOf<"GET", "/keys" | "/keys/search" | "/revision">): number {
  return "count" in body ? Number(body.count ?? 0) : 0;
}

/** The query parameters of a search, with a leading "&". Empty without `--find`. */
function searchQueryOf({
  find,
  values = false,
  caseSensitive = false,
}: ValuesOf<typeof searchFlags>): string {
  if (find?.trim() === "") throw new BadUsage("--find must contain at least one word");
  if (find !== undefined)
    return `&search=${encodeURIComponent(find)}&values=${values}&caseSensitive=${caseSensitive}`;
  if (values || caseSensitive) throw new BadUsage("--values and --case-sensitive require --find");
  return "";
}

function createFile(path: string): PartialFile {
  if (path === "") throw new BadUsage("--output requires a file name");
  try {
    // The finished file is renamed to `path`, which would replace a device or a pipe.
    if (statSync(path, { throwIfNoEntry: false })?.isFile() === false) throw new Error("not a regular file");
    return new PartialFile(path);
  } catch (error) {
    throw new BadUsage(`cannot write ${path}: ${messageOf(error)}`);
  }
}
