/** The page of file formats, from their schemas. */
import { KindGuard, type TSchema } from "@sinclair/typebox";
import { code, generatedMark, prose, table } from "../base/text/reference-page";
import { formatTitles } from "../bulk/files/formats";
import { addViews } from "../command/inspect/sql/views";
import { auditEntryShape } from "../service/audit/entry";
import { SetupShape } from "../service/setup/setup";
import { openStateDatabase } from "../storage/sqlite";

function typeOf(shape: TSchema): string {
  if (KindGuard.IsLiteral(shape)) return code(String(shape.const));
  if (KindGuard.IsArray(shape)) return `list of ${typeOf(shape.items)}s`;
  if (!KindGuard.IsUnion(shape)) return String(shape["type"]);
  return shape.anyOf
    .filter((one) => !KindGuard.IsNull(one))
    .map(typeOf)
    .join(" or ");
}

/** One row for each field, followed by those of the objects in it. */
function fieldRows(shape: TSchema, path = ""): string[][] {
  if (KindGuard.IsArray(shape)) return fieldRows(shape.items, `${path}[]`);
  if (!KindGuard.IsObject(shape)) return [];
  return Object.entries(shape.properties).flatMap(([key, field]) => {
    const name = path === "" ? key : `${path}.${key}`;
    const isRequired = !KindGuard.IsOptional(field);
    return [
      [code(name), typeOf(field), isRequired ? "Yes" : "", prose(field.description ?? "")],
      ...fieldRows(field, name),
    ];
  });
}

/** A request contains the passwords themselves, whereas a file refers to them. */
const setupRows = (): string[][] =>
  fieldRows(SetupShape).flatMap((row) =>
    row[0] === code("users[].password")
      ? [
          [
            code("users[].passwordFile"),
            "string",
            "",
            "The file with the password, relative to the setup file.",
          ],
          [code("users[].passwordEnv"), "string", "", "The environment variable with the password."],
        ]
      : [row],
  );

function viewRows(): string[][] {
  using database = openStateDatabase(":memory:");
  addViews(database, () => undefined);
  const names = (sql: string): string[] =>
    database
      .query<{ name: string }, []>(sql)
      .all()
      .map(({ name }) => name);
  return names("SELECT name FROM sqlite_temp_master WHERE type = 'view'").map((view) => [
    code(view),
    names(`PRAGMA temp.table_info(${view})`).map(code).join(", "),
  ]);
}

export function formatsPage(): string[] {
  return [
    "# File formats",
    generatedMark,
    "This page lists the fields of the files that Keelson reads and writes.",
    "## Setup file",
    "For an example, see [Users and roles](access.md#users-and-roles).",
    table(["Field", "Type", "Required", "Description"], setupRows()),
    "## Import formats",
    "[`keelson import`](command-line.md#import-and-export) detects the format, unless you pass `--format`.",
    table(
      ["Format", "File"],
      Object.entries(formatTitles).map(([name, title]) => [code(name), title]),
    ),
    "## Audit log entries",
    "Each line of the [audit log](access.md#audit-log) is a JSON object with these fields.",
    table(["Field", "Type", "Required", "Description"], fieldRows(auditEntryShape())),
    "## SQL views",
    "[`keelson sql`](commands.md#keelson-sql) provides these views. For a data directory, it first replays the Raft log on a copy. " +
      "The views then include the latest writes, even those that were not yet acknowledged.",
    table(["View", "Columns"], viewRows()),
  ];
}
