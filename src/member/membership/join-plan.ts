/**
 * The join plan (`join.json`) holds the ids and peer addresses that a new member got from the running cluster. The file
 * is written before the log and the database are created. So an interrupted join resumes at the next start, even
 * without flags. The member uses the plan to find its peers until it has received the replicated member list.
 */
import { join } from "node:path";
import { type ClusterId, hexId, type MemberId } from "../../base/ids";
import type { PeerAddress } from "../ports";
import type { Disk } from "../../base/ports";
import { messageOf } from "../../base/errors";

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

const idPattern = /^[0-9a-f]{1,16}$/;

/**
 * Reads the plan that an earlier start left in the data directory, if there is one.
 * Throws if the file is damaged.
 */
export function readJoinPlan(dataDirectory: string, disk: Disk): JoinPlan | undefined {
  if (!disk.list(dataDirectory).includes(fileName)) return undefined;
  const path = join(dataDirectory, fileName);
  const file = disk.open(path, "read");
  try {
    return decode(JSON.parse(new TextDecoder().decode(file.read(0, fileBytesMax))));
  } catch (error) {
    throw new Error(
      `cannot read ${path} (${messageOf(error)}). If this member has served requests before, delete the ` +
        "file. Otherwise remove the member from the cluster, empty its data directory, and join again",
      { cause: error },
    );
  } finally {
    file.close();
  }
}

/** Writes the plan to disk. When this resolves, the file survives a power failure. */
export async function writeJoinPlan(dataDirectory: string, disk: Disk, plan: JoinPlan): Promise<void> {
  const path = join(dataDirectory, fileName);
  const unfinished = `${path}.tmp`;
  if (disk.list(dataDirectory).includes(`${fileName}.tmp`)) disk.remove(unfinished);
  const file = disk.open(unfinished, "create");
  try {
    file.write(0, new TextEncoder().encode(`${JSON.stringify(encode(plan), undefined, 2)}\n`));
    await file.sync();
  } finally {
    file.close();
  }
  disk.rename(unfinished, path);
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
  const fields = record(content);
  if (fields["format"] !== fileFormat) throw new Error(`unknown format ${String(fields["format"])}`);
  const { name, members, promote } = fields;
  if (typeof name !== "string" || typeof promote !== "boolean" || !Array.isArray(members)) {
    throw new Error("the file is incomplete");
  }
  return {
    clusterId: id(fields["clusterId"]),
    memberId: id(fields["memberId"]),
    name,
    promote,
    members: members.map((one: unknown): PeerAddress => {
      const member = record(one);
      const peerUrls = member["peerUrls"];
      if (!Array.isArray(peerUrls)) throw new Error("the file is incomplete");
      return { id: id(member["id"]), peerUrls: peerUrls.map(String) };
    }),
  };
}

function record(value: unknown): Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null) throw new Error("the file is incomplete");
  return value as Record<string, unknown>;
}

function id(value: unknown): bigint {
  if (typeof value !== "string" || !idPattern.test(value)) throw new Error("the file contains an invalid ID");
  return BigInt(`0x${value}`);
}
