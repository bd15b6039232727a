/** The commands of etcdutl that read snapshot files. */
import { mkdtempDisposableSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { messageOf } from "../../base/errors";
import { StateMachine } from "../../state/state-machine";
import { boltChecksum } from "../../storage/etcd-files/bolt-copy";
import { EtcdDatabase } from "../../storage/etcd-files/database";
import {
  checkSnapshot,
  type ReadOptions,
  type SnapshotFacts,
  snapshotToDatabase,
} from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";
import { etcdClusterVersion } from "../../base/version";
import { humanBytes } from "../framework/go-text";
import { fieldLines, type Printer } from "../ctl/printer";
import { withProgress } from "../framework/progress";
import type { DataKeys } from "../../base/crypto/data-keys";

const hashSliceRows = 10_000;

/** Skips the hash check if the file has no trailing SHA-256, as is the case for `member/snap/db`. */
function readOptionsOf(path: string): ReadOptions {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) throw new Error(`stat ${path}: no such file or directory`);
  return { skipHashCheck: stats.size % 512 === 0, ignoreCorruptAlarm: true };
}

export function statusOf(path: string, facts: SnapshotFacts, keys?: DataKeys) {
  if (facts.layout === "sqlite") {
    return {
      hash: Number.parseInt(facts.sha256.slice(0, 8), 16),
      revision: facts.revision,
      totalKey: facts.keys,
      totalSize: facts.databaseBytes,
      version: etcdClusterVersion,
    };
  }
  using database = new EtcdDatabase(path, keys);
  // Match etcdutl: the revision is that of the last row. The keyless rows written by --bump-revision count as one extra
  // key.
  let revision = 0;
  let totalKey = facts.keys;
  for (const { main, record } of database.rows()) {
    revision = main;
    if (record.length === 0) totalKey = facts.keys + 1;
  }
  return {
    hash: boltChecksum(database.bolt),
    revision,
    totalKey,
    totalSize: database.bolt.bytes,
    version: database.version,
  };
}

export async function status(printer: Printer): Promise<void> {
  const [path] = printer.exactly(1, "snapshot status requires exactly one argument");
  const facts = await withProgress((report) => checkSnapshot(path, report, readOptionsOf(path)));
  showStatus(printer, statusOf(path, facts));
}

export function showStatus(printer: Printer, json: ReturnType<typeof statusOf>): void {
  const { hash, revision, totalKey, totalSize, version } = json;
  printer.show({
    json,
    table: {
      titles: ["hash", "revision", "total keys", "total size", "version"],
      rows: [[hash.toString(16), String(revision), String(totalKey), humanBytes(totalSize), version]],
    },
    fields: () =>
      fieldLines({ Hash: hash, Revision: revision, Keys: totalKey, Size: totalSize, Version: version }),
  });
}

function hashOf(databasePath: string, revision: number) {
  using database = openStateDatabase(databasePath);
  try {
    const hashing = StateMachine.open(database).keys.hashKV(revision);
    for (;;) {
      const answer = hashing.next(hashSliceRows);
      if (answer !== undefined) return answer;
    }
  } catch (error) {
    throw new Error(messageOf(error).replace(/^etcdserver: /, ""), { cause: error });
  }
}

export async function hashKv(printer: Printer): Promise<void> {
  const words = printer.line.arguments;
  if (words.length !== 1) throw new Error(`accepts 1 arg(s), received ${words.length}`);
  printer.format();
  const options = readOptionsOf(words[0]!);
  using folder = mkdtempDisposableSync(join(tmpdir(), "keelson-hashkv-"));
  const copy = join(folder.path, "state.db");
  await withProgress((report) => snapshotToDatabase(words[0]!, copy, report, options));
  const { hash, hashRevision, compactRevision } = hashOf(copy, Number(printer.line.number("rev")));
  printer.show({
    json: { hash, hashRevision, compactRevision },
    table: {
      titles: ["hash", "hash revision", "compact revision"],
      rows: [[hash, hashRevision, compactRevision].map(String)],
    },
    fields: () =>
      fieldLines({ Hash: hash, "Hash revision": hashRevision, "Compact revision": compactRevision }),
  });
}
