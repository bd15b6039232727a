/** The name and the properties of a snapshot. */
import { type Static, Type } from "@sinclair/typebox";
import { GrpcCode, StoreError } from "../../base/errors";
import { hex16, type MemberId } from "../../base/ids";

/** The most bytes of a snapshot that one read returns. */
export const pieceBytesMax = 256 * 1024;
const namePattern = /^([0-9a-f]{16})-(\d{8}T\d{6}Z)-r(\d{1,16})(?:-\d{1,4})?$/;

/** The properties of a snapshot. They are stored beside it, in a JSON file. */
export const InfoShape = Type.Object({
  name: Type.String(),
  /** The member that has the snapshot, as 16 hexadecimal digits. */
  member: Type.String(),
  revision: Type.Number(),
  appliedIndex: Type.Number(),
  /** The size of the whole file. */
  bytes: Type.Number(),
  /** The SHA-256 of the file without its trailing 32-byte digest, in hexadecimal. */
  sha256: Type.String(),
  /** The SHA-256 of the whole file, as `sha256sum` prints it. Absent for snapshots of earlier releases. */
  fileSha256: Type.Optional(Type.String()),
  takenAtMs: Type.Number(),
});
export type SnapshotInfo = Readonly<Static<typeof InfoShape>>;

export const VerdictShape = Type.Object({
  name: Type.String(),
  sound: Type.Boolean(),
  problem: Type.Optional(Type.Union([Type.String(), Type.Undefined()])),
});
export type SnapshotVerdict = Readonly<Static<typeof VerdictShape>>;

/** Returns a function that builds the properties of a written snapshot, and chooses a free name for it. */
export function describeSnapshot(
  owner: MemberId,
  takenAtMs: number,
  isTaken: (name: string) => boolean,
): (facts: Pick<SnapshotInfo, "revision" | "appliedIndex" | "bytes">, digest: Uint8Array) => SnapshotInfo {
  const member = hex16(owner);
  const stamp = new Date(takenAtMs).toISOString().replace(/[-:]|\.\d+/g, "");
  return ({ revision, appliedIndex, bytes }, digest) => {
    const wanted = `${member}-${stamp}-r${revision}`;
    let name = wanted;
    for (let number = 2; isTaken(name); number++) name = `${wanted}-${number}`;
    const sha256 = Buffer.from(digest).toString("hex");
    return { name, member, revision, appliedIndex, bytes, sha256, takenAtMs };
  };
}

export function isSnapshotName(name: string): boolean {
  return namePattern.test(name);
}

/** When a snapshot was taken, to the second. The name must be valid. */
export function snapshotTimeMs(name: string): number {
  return Date.parse(namePattern.exec(name)![2]!.replace(/(....)(..)(..T..)(..)/, "$1-$2-$3:$4:"));
}

/** Returns the member that stores a snapshot; the name starts with its id. Throws if the name is invalid. */
export function snapshotOwner(name: string): MemberId {
  const found = namePattern.exec(name);
  if (found === null) throw new StoreError(GrpcCode.invalidArgument, "invalid snapshot name");
  return BigInt(`0x${found[1]}`);
}
