/** Views with readable keys and values, over a private copy of a state database. */
import { withSubject } from "../../../base/text/format";
import type { Database } from "bun:sqlite";
import { fromBinary } from "@bufbuild/protobuf";
import { utf8Text } from "../../../base/bytes";
import { hex16 } from "../../../base/ids";
import { MemberSchema } from "../../../proto/gen/etcd/rpc_pb";
import { parseRecord } from "../../../state/mvcc/record";
import { type RevisionRow, RevisionRows } from "../../../state/mvcc/revision-rows";
import { Journal } from "../../../state/database/position";
import { SettingsTable } from "../../../state/database/settings-table";
import { writerReader } from "../../../state/history/writers";
import { storedKinds } from "../../../state/stored-kinds";
import type { Progress } from "../../../storage/snapshot-file";
import { writerTexts } from "../../writer-text";

/** Decodes UTF-8 bytes to text. Bytes with a NUL stay a blob, because SQLite's text functions stop at a NUL. */
const readable = (bytes: Uint8Array): string | Uint8Array =>
  (bytes.includes(0) ? undefined : utf8Text(bytes)) ?? bytes;

const versionColumns = `key,
  CASE WHEN version > 0 THEN (SELECT value_of(sequence, main, sub, record) FROM revisions r WHERE r.sequence = v.sequence) END AS value,
  size, create_revision, mod_revision, version, lease,
  (SELECT strftime('%Y-%m-%d %H:%M:%S', time_ms / 1000, 'unixepoch') FROM time_marks
    WHERE revision <= mod_revision ORDER BY revision DESC LIMIT 1) AS time,
  writer, client`;

/** The views that users can query. A view shadows a stored table of the same name, such as `leases`. */
const views = {
  keys: `SELECT ${versionColumns} FROM versions v WHERE version > 0
    AND NOT EXISTS (SELECT 1 FROM versions later WHERE later.key = v.key AND later.sequence > v.sequence)`,
  history: `SELECT iif(version > 0, 'put', 'delete') AS type, ${versionColumns} FROM versions v`,
  leases: `SELECT lower(hex(id)) AS id, granted_ttl_seconds AS ttl,
    (SELECT count(*) FROM keys WHERE lease = lower(hex(l.id))) AS keys FROM main.leases l`,
  members: "SELECT * FROM member_rows",
  store: `SELECT revision, nullif(compacted_revision, -1) AS compacted_revision, applied_index,
    (SELECT count(*) FROM keys) AS keys FROM position`,
};

/** The SQL function `prefix`: the first path segments of a key. prefix('/a/b/c', 2) is '/a/b/'. */
function prefixOf(key: unknown, levels: unknown): string | null {
  if (typeof key !== "string") return null;
  let end = key.startsWith("/") ? 1 : 0;
  for (let level = 0; level < Math.min(Number(levels), key.length); level++)
    end = key.indexOf("/", end) + 1 || end;
  return key.slice(0, end);
}

function* rowsOf(rows: RevisionRows): Generator<RevisionRow> {
  for (let page = rows.page(0, 256); page.length > 0; page = rows.page(page.at(-1)!.sequence, 256))
    yield* page;
}

/**
 * Verifies and indexes all key versions, adds the views, and makes the database read-only. Returns the store's
 * revision.
 */
export function addViews(database: Database, progress: Progress): number {
  const journal = new Journal(database);
  journal.endsTransactionAfterRead = true;
  database.run(`BEGIN;
    CREATE TEMP TABLE versions (sequence INTEGER PRIMARY KEY, key TEXT, size INTEGER, create_revision INTEGER,
      mod_revision INTEGER, version INTEGER, lease TEXT, writer TEXT, client TEXT);
    CREATE TEMP TABLE member_rows (id TEXT, name TEXT, learner INTEGER, peer_urls TEXT, client_urls TEXT)`);
  const insert = database.prepare("INSERT INTO versions VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)");
  const writerOf = writerReader(new SettingsTable(journal, storedKinds));
  let done = 0;
  const rows = new RevisionRows(journal);
  for (const row of rowsOf(rows)) {
    const { record } = row;
    const { keyStart, keyEnd, valueStart, valueEnd, create, version, lease } = parseRecord(record);
    const { user = "", subject, address, by = "client" } = writerOf(row.main) ?? {};
    insert.run(
      row.sequence,
      readable(record.subarray(keyStart, keyEnd)),
      valueEnd - valueStart,
      create || null,
      row.main,
      version,
      lease === 0n ? null : hex16(lease),
      by === "client" ? withSubject(user, subject) || null : writerTexts[by],
      address || null,
    );
    if (++done % 10_000 === 0) progress(done, journal.position.rows.count);
  }
  for (const { member } of database
    .query<{ member: Uint8Array }, []>("SELECT member FROM members WHERE removed = 0")
    .all()) {
    const { ID, name, isLearner, peerURLs, clientURLs } = fromBinary(MemberSchema, member);
    database.run("INSERT INTO member_rows VALUES (?, ?, ?, ?, ?)", [
      hex16(ID),
      name,
      isLearner,
      peerURLs.join(),
      clientURLs.join(),
    ]);
  }
  database.run(`CREATE INDEX versions_by_key ON versions (key);
    CREATE INDEX versions_by_lease ON versions (lease) WHERE lease IS NOT NULL; COMMIT`);
  database.function(
    "value_of",
    { deterministic: true },
    (sequence: number, main: number, sub: number, stored: Uint8Array) => {
      // This runs no SQL: reading all rows above has loaded their dictionaries and keys.
      const record = rows.codec.decode([sequence, main, sub, 0, stored]);
      const { valueStart, valueEnd } = parseRecord(record);
      return readable(record.subarray(valueStart, valueEnd));
    },
  );
  database.function("prefix", { deterministic: true }, prefixOf);
  for (const [name, select] of Object.entries(views)) database.run(`CREATE TEMP VIEW ${name} AS ${select}`);
  database.run("PRAGMA query_only = ON");
  return journal.position.revision;
}
