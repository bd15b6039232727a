/** `keelson undelete` without a target: lists the deletions in the retained history. */
import { countOf, plural } from "../../base/text/format";
import { BadUsage } from "../../config/bad-usage";
import type { DeletionListJson } from "../../rest/operations/undelete";
import { omittedText } from "../../service/undelete/target";
import { destinationTimeoutMs, withQuery } from "../backup/common";
import { printLines } from "../framework/output";
import { Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { getBody } from "../rest-request";
import { printResult, printTable, timeOf } from "../result";
import { writerText } from "../writer-text";
import { targetOnlyFlags, type UndeleteCall } from "./flags";
import { targetTextOf } from "./preview-lines";

const rowsMax = 100;

export async function listDeletions({ flags, line }: UndeleteCall): Promise<void> {
  const misplaced = targetOnlyFlags.find((name) => line.given(name) !== undefined);
  if (misplaced !== undefined)
    throw new BadUsage(
      `--${misplaced} requires a key, --namespace or --prefix; without one, the command only lists the deletions in the retained history`,
    );
  if (flags.limit > rowsMax) throw new BadUsage(`--limit: the list has at most ${rowsMax} rows`);
  const list = await getBody(await Remote.of(flags), withQuery("/deletions", { limit: flags.limit }), {
    timeoutMinMs: destinationTimeoutMs,
  });
  if (flags.writeOut === "json") return printResult(flags, list);
  if (list.deletions.length > 0) {
    printTable(
      [
        { head: "TIME", cell: ({ time }) => (time === undefined ? "-" : timeOf(time)) },
        { head: "DELETED", cell: (row) => safe(targetTextOf(row)) },
        { head: "KEYS", right: true, cell: ({ keys }) => countOf(keys) },
        { head: "WRITER", cell: ({ writer }) => safe((writer && writerText(writer)) || "-") },
        {
          head: "TO UNDO",
          cell: ({ command, missing }) => (missing === 0 ? "(already recreated)" : safe(command ?? "-")),
        },
      ],
      list.deletions,
      { isWhole: true },
    );
    printLines([""]);
  }
  printLines(footerLines(list, flags.limit));
}

function footerLines({ deletions, total, since, sinceRevision }: DeletionListJson, limit: number): string[] {
  const hidden = total - deletions.length;
  const start = safe(
    since === undefined ? `revision ${sinceRevision}` : `${timeOf(since)} (revision ${sinceRevision})`,
  );
  return [
    total === 0 && "No deletions found.",
    hidden > 0 &&
      `${plural(hidden, "smaller deletion is", "smaller deletions are")} not shown${limit < rowsMax ? "; to see more, increase --limit" : ""}.`,
    deletions.some(({ needsTime }) => needsTime) &&
      "Replace TIME with a time before the deletion began. The object is encrypted, so the list shows when it ended.",
    deletions.some(({ command }) => command === undefined) &&
      "A name with a NUL byte cannot be passed to a command; use a shorter --prefix, the console or the REST API.",
    `The list covers only the retained history, since ${start}.`,
    omittedText,
    "To search the backups for an older deletion, name what was deleted:",
    "  keelson undelete --namespace NAME | --prefix PREFIX | KEY",
  ].filter((text) => text !== false);
}
