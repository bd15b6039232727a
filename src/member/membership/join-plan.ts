/**
 * The join plan (`join.json`) holds the ids and peer addresses that a new member got from the running cluster. The file
 * is written before the log and the database are created. So an interrupted join resumes at the next start, even
 * without flags. The member uses the plan to find its peers until it has received the replicated member list.
 */
import { join } from "node:path";
import { Type } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { type ClusterId, hexId, type MemberId } from "../../base/ids";
import type { PeerAddress } from "../ports";
import type { Disk } from "../../base/ports";
import { messageOf } from "../../base/errors";
import { readWholeFile, writeWholeFile } from "../../storage/whole-files";
import { HexId } from "../requests/peer-json";
import { keepData } from "../../base/text/keep-data";

export interface JoinPlan {
  readonly clusterId: ClusterId;
  /** The id that the cluster gave to this member. It was never used before. */
  readonly memberId: MemberId;
  readonly name: string;
  /** The other members at the time when this one was added. */
  readonly members: readonly PeerAddress[];
  /** Whether the member asks to become a voter when it has caught up. */
  readonly promote: boolean;
}

const fileName = "join.json";
const fileFormat = 1;
const fileBytesMax = 1024 ** 2;

const PlanShape = Type.Object({
  clusterId: HexId,
  memberId: HexId,
  name: Type.String(),
  members: Type.Array(Type.Object({ id: HexId, peerUrls: Type.Array(Type.String()) })),
  promote: Type.Boolean(),
});

/**
 * Reads the plan that an earlier start left in the data directory, if there is one.
 * Throws if the file is damaged.
 */
export function readJoinPlan(dataDirectory: string, disk: Disk): JoinPlan | undefined {
  if (!disk.list(dataDirectory).includes(fileName)) return undefined;
  const path = join(dataDirectory, fileName);
  const text = readWholeFile(path, fileBytesMax, disk).toString();
  try {
    return decode(JSON.parse(text));
  } catch (error) {
    throw new Error(
      `cannot read ${path} (${messageOf(error)}). If this member has served requests before, delete the ` +
        `file. Otherwise remove the member from the cluster, empty its data directory and any --wal-dir, and join again. ${keepData}`,
      { cause: error },
    );
  }
}

/** Writes the plan to disk. When this resolves, the file survives a power failure. */
export async function writeJoinPlan(dataDirectory: string, disk: Disk, plan: JoinPlan): Promise<void> {
  const path = join(dataDirectory, fileName);
  await writeWholeFile(`${path}.tmp`, `${JSON.stringify(encode(plan), undefined, 2)}\n`, disk);
  disk.rename(`${path}.tmp`, path);
  disk.syncDirectory(dataDirectory);
}

/** Removes the plan when it is no longer needed. */
export function removeJoinPlan(dataDirectory: string, disk: Disk): void {
  if (!disk.list(dataDirectory).includes(fileName)) return;
  disk.remove(join(dataDirectory, fileName));
  disk.syncDirectory(dataDirectory);
}

function encode({ clusterId, memberId, name, members, promote }: JoinPlan): unknown {
  return {
    format: fileFormat,
    clusterId: hexId(clusterId),
    memberId: hexId(memberId),
    name,
    members: members.map(({ id, peerUrls }) => ({ id: hexId(id), peerUrls })),
    promote,
  };
}

function decode(content: unknown): JoinPlan {
  const { format } = Object(content) as { format?: unknown };
  if (format !== fileFormat) throw new Error(`unknown format ${String(format)}`);
  if (!Value.Check(PlanShape, content)) throw new Error("the file is incomplete");
  const { clusterId, memberId, name, promote } = content;
  const members = content.members.map(({ id, peerUrls }) => ({ id: BigInt(`0x${id}`), peerUrls }));
  return { clusterId: BigInt(`0x${clusterId}`), memberId: BigInt(`0x${memberId}`), name, promote, members };
}
