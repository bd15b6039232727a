/** Reads the order of writes from a log archive. etcd's tests take it from the members' logs, which Keelson truncates. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fromBinary, type JsonObject, toJson } from "@bufbuild/protobuf";
import { decodeSegment, folderOf, parseSegmentName } from "../../../src/backup/segment";
import { CommandSchema } from "../../../src/proto/gen/keelson/command_pb";

/** etcd's InternalRaftRequest message in protobuf JSON form. */
export type PersistedRequest = JsonObject;

function requestsOf(entry: Uint8Array): PersistedRequest[] {
  const command = fromBinary(CommandSchema, entry);
  const { operation } = command;
  switch (operation.case) {
    case "put":
    case "deleteRange":
    case "txn":
    case "compaction":
    case "leaseGrant":
      return [{ [operation.case]: (toJson(CommandSchema, command) as JsonObject)[operation.case]! }];
    case "leaseRevoke":
      return [{ leaseRevoke: { ID: String(operation.value.id) } }];
    default:
      // Other entries do not modify keys under this traffic. If one did, validation would fail.
      return [];
  }
}

export async function archivedRequests(backupDir: string): Promise<PersistedRequest[]> {
  const allSeries = readdirSync(backupDir).flatMap((name) => /^log-(.+)/.exec(name)?.[1] ?? []);
  if (allSeries.length !== 1) throw new Error(`${backupDir} has ${allSeries.length} series instead of one`);
  const series = allSeries[0]!;
  const folder = join(backupDir, folderOf(series));
  const entries = new Map<number, Uint8Array>();
  // File names sort by first log index. Segments may overlap after a leader change.
  for (const name of readdirSync(folder).sort()) {
    const segment = parseSegmentName(series, name);
    if (segment === undefined) continue;
    for (const { index, data } of await decodeSegment(segment, readFileSync(join(folder, name)))) {
      if (!entries.has(index) && entries.size > 0 && !entries.has(index - 1))
        throw new Error(`${folder} lacks entry ${index - 1}`);
      if (Buffer.compare(entries.get(index) ?? data, data) !== 0)
        throw new Error(`${folder} has two different entries with index ${index}`);
      entries.set(index, data);
    }
  }
  return [...entries.values()].flatMap(requestsOf);
}
