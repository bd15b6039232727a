/** The command `keelson sql`: read-only SQL over a snapshot or a data directory. */
import type { Database } from "bun:sqlite";
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { MasterKeySources } from "../../../base/crypto/master-key-source";
import { messageOf } from "../../../base/errors";
import { readSavedText } from "../../../base/files/saved-text";
import { isLocked } from "../../../storage/lock";
import { half, type Progress, type ReadOptions, snapshotToDatabase } from "../../../storage/snapshot-file";
import { BadUsage } from "../../../config/bad-usage";
import { boolean } from "../../../config/flag-types";
import { command } from "../../framework/command-line";
import { flag } from "../../framework/flag";
import { exitCodes, formFlag, formOf, inspectConventions } from "../conventions";
import { withProgress } from "../../framework/progress";
import { complain, outputStream, printPainted } from "../../framework/output";
import { keyFlags, masterKeysOf } from "../../key-flags";
import { identityFlags, withDecrypted } from "../../snapshot/age-files";
import { findLogFolder, openReplayed, ringToRead } from "../replayed-state";
import { safe } from "../screen";
import { copyDatabase, databasesIn, openTemporary, walHeaderOf } from "../stored-state";
import { resultText, type Value } from "./output";
import { addViews } from "./views";

const viewHelp = `Views:
  keys     key, value, size, create_revision, mod_revision, version, lease,
           time, writer, client
  history  type (put or delete) and the columns of keys, for each stored version
  leases   id, ttl, keys
  members  id, name, learner, peer_urls, client_urls
  store    revision, compacted_revision, applied_index, keys
Keys and values are text, or blobs if they are binary. Times are in UTC.
writer and client are the user and IP address of the write, or NULL if unknown.
prefix(key, 2) returns the first two levels of a key. The SQL dialect is SQLite.`;
const pieceCharacters = 64 * 1024;

async function openSnapshot(path: string, options: ReadOptions, progress: Progress): Promise<Database> {
  if (!existsSync(path)) throw new Error(`${path}: no such file or directory`);
  const fill = (to: string): void => void snapshotToDatabase(path, to, half(progress, 0), options);
  const database = await openTemporary(fill, options.keys);
  addViews(database, half(progress, 1));
  return database;
}

async function openDirectory(
  path: string,
  masterKeys: MasterKeySources,
  progress: Progress,
  say: (text: string) => void,
): Promise<Database> {
  const stored = databasesIn(path).at(-1)!;
  const ring = await ringToRead(path, masterKeys);
  const log = findLogFolder(path);
  // A member that has stopped in order has stored all that it has applied, and has left no SQLite WAL.
  const mayLag = log === undefined && walHeaderOf(stored) !== undefined;
  if (mayLag && !isLocked(path))
    throw new Error(
      `the member of ${path} has crashed, and its latest writes are in its Raft log, which was not found; ` +
        `link or copy its --wal-dir to ${join(path, "log")}. To query without those writes, create that as an empty directory`,
    );
  const database = await (log === undefined
    ? openTemporary((to) => copyDatabase(stored, to), ring.keys)
    : openReplayed(path, log, ring, say));
  const revision = addViews(database, progress);
  if (mayLag)
    say(
      `As of revision ${revision}. The running member's Raft log is in its --wal-dir, and may contain later writes.`,
    );
  return database;
}

/** Runs one statement and prints its rows. Returns false if the output pipe was closed. */
function answer(database: Database, sql: string, form: string): boolean {
  if (!/^(?:select|with|values|explain(?:\s+query\s+plan)?\s+(?:select|with))\b/i.test(sql)) {
    throw new Error(
      `unsupported statement "${sql.split(/\s/, 1)[0]}": only SELECT and WITH queries are allowed`,
    );
  }
  try {
    database.prepare(sql).finalize();
  } catch (error) {
    const hint = /^no such (?:table|column)/.test(messageOf(error))
      ? "; keelson sql --help lists views and columns"
      : "";
    throw new Error(messageOf(error) + hint, { cause: error });
  }
  // Wrap the query in a subquery, which makes SQLite rename duplicate column names. Rows are returned as objects, so
  // columns with the same name would overwrite each other.
  using statement = database.prepare<Record<string, Value>, []>(
    /^explain/i.test(sql) ? sql : `SELECT * FROM (${sql})`,
  );
  const names = statement.safeIntegers(true).columnNames;
  const rows = Iterator.from(statement.iterate()).map((row) => names.map((name) => row[name]!));
  let text = "";
  for (const piece of resultText(form, names, rows)) {
    text += piece;
    if (text.length < pieceCharacters) continue;
    if (!printPainted(text)) return false;
    text = "";
  }
  return printPainted(text);
}

async function converse(database: Database, form: string): Promise<void> {
  const lines = createInterface({ input: process.stdin, output: outputStream(2), prompt: "sql> " });
  let typed = "";
  lines.prompt();
  for await (const line of lines) {
    if (typed === "" && /^[.\\]?(?:q|quit|exit);?$/.test(line.trim())) break;
    if (typed === "" && /^(?:[.\\]|help)/.test(line)) complain(viewHelp);
    else typed += `${line}\n`;
    const { complete, rest } = statementsOf(typed);
    if (rest === "") {
      typed = "";
      // Leaves raw mode, so that Ctrl+C raises SIGINT and can end a long query.
      process.stdin.setRawMode(false);
      for (const sql of complete) {
        try {
          answer(database, sql, form);
        } catch (error) {
          complain(safe(messageOf(error)));
        }
      }
      process.stdin.setRawMode(lines.terminal);
    }
    lines.setPrompt(typed === "" ? "sql> " : "...> ");
    lines.prompt();
  }
  lines.close();
}

export const sqlCommand = command({
  conventions: inspectConventions(exitCodes.attention),
  usage: "<file-or-directory> [query]",
  offers: ["file"],
  details:
    "Queries run on a copy of the Keelson or etcd data in TMPDIR; the original is never modified. " +
    "For a data directory, the Raft log is replayed on the copy. " +
    "Without a query argument, queries are read from standard input or an interactive prompt.",
  notes: viewHelp,
  examples: [
    '% saved.db "SELECT prefix(key, 2), sum(size) FROM keys GROUP BY 1"',
    `% default.keelson "SELECT time, value FROM history WHERE key = 'a'"`,
    '% saved.db -w csv "SELECT key, value FROM keys" > keys.csv',
    "% saved.db",
  ],
  flags: {
    "write-out": formFlag("csv"),
    "skip-hash-check": flag(
      boolean,
      "accept a file without a SHA-256 checksum, such as etcd's member/snap/db",
    ),
    ...identityFlags,
    ...keyFlags,
  },
  async run({ flags, arguments: [path, given] }) {
    const form = formOf(flags);
    const text = given ?? (process.stdin.isTTY ? undefined : readSavedText(await Bun.stdin.bytes()));
    const { complete, rest } = statementsOf(text ?? "");
    const statements = rest === "" ? complete : [...complete, rest];
    if (text !== undefined && statements.length === 0)
      throw new BadUsage('the query is empty; try "SELECT key FROM keys"');
    const { skipHashCheck } = flags;
    const isDirectory = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
    const notes: string[] = [];
    const database = await withProgress((progress) =>
      isDirectory
        ? openDirectory(path, masterKeysOf(flags), progress, (note) => notes.push(note))
        : withDecrypted(path, flags, progress, (source, keys, rest) =>
            openSnapshot(source, { skipHashCheck, keys, ignoreCorruptAlarm: true }, rest),
          ),
    );
    for (const note of notes) complain(safe(note));
    if (text === undefined) {
      complain(`${viewHelp}\nEnd each query with ";". Press Ctrl+D to quit.`);
      await converse(database, form);
    }
    for (const sql of statements) if (!answer(database, sql, form)) break;
  },
});

const tokens = /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*.*?(?:\*\/|$)|[^'"`[;/-]+|./gs;

/**
 * Splits SQL text into statements. Given several, SQLite would prepare the first and silently ignore the rest.
 * `complete` has the statements that end with ";". `rest` is the text after the last ";". Comments are dropped.
 */
function statementsOf(text: string): { readonly complete: string[]; readonly rest: string } {
  const parts = [""];
  for (const [token] of text.matchAll(tokens)) {
    if (token === ";") parts.push("");
    else parts[parts.length - 1] += /^(?:--|\/\*)/.test(token) ? " " : token;
  }
  const rest = parts.pop()!.trim();
  return { complete: parts.map((part) => part.trim()).filter((part) => part !== ""), rest };
}
