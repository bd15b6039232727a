/** The page of errors, from the tables that the server responds from. */
import { problemKinds } from "../api/http/problem";
import { grpcCodeNames, refusals } from "../base/errors";
import { code, generatedMark, prose, table } from "../base/text/reference-page";
import { remedyOfCode } from "../server/process/exit-reason";

/** The alternatives of a pattern such as `^(?:EIO|SQLITE_(?:BUSY|LOCKED).*)$`. */
function codesOf({ source }: RegExp): string[] {
  const flat = source.replaceAll(/(\w+)\(\?:([\w|]+)\)/g, (_, start: string, ends: string) =>
    ends.replaceAll(/\w+/g, (end) => start + end),
  );
  return flat.match(/\w+/g)!.map((name) => name.replace(/_$/, "_*"));
}

const sentence = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

export function errorsPage(): string[] {
  const grpcErrors = Object.values(refusals).map(({ code: status, text }) => [
    code(text),
    grpcCodeNames[status]!,
  ]);
  return [
    "# Errors",
    generatedMark,
    "This page lists the errors that members report. To find a problem by its symptom, see [Troubleshooting](troubleshooting.md).",
    "## Startup errors",
    "If a member cannot start, or exits because of a file, its last log line has the fields `file` and `remedy`. For other messages, see [A member does not start](troubleshooting.md#a-member-does-not-start).",
    table(
      ["Error code", "Remedy"],
      remedyOfCode().map(([codes, remedy]) => [codesOf(codes).map(code).join(", "), prose(sentence(remedy))]),
    ),
    "## REST problem types",
    "The [REST API](rest.md) returns errors as problem documents, whose `type` ends in one of these names.",
    table(
      ["Type", "Status", "Title", "Fix"],
      Object.entries(problemKinds).map(([type, { status, title, fix }]) => [
        code(type),
        String(status),
        title,
        prose(fix),
      ]),
    ),
    "## gRPC errors",
    "Messages that begin with `etcdserver:` have the same text and status code as in etcd.",
    table(
      ["Message", "Status code"],
      grpcErrors.toSorted(([a], [b]) => a!.localeCompare(b!, "en")),
    ),
  ];
}
