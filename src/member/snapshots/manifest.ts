/**
 * A manifest gives a snapshot's index, term, size and hash. This file also defines the names under which followers
 * download the manifest and the snapshot's data.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import type { Configuration, SnapshotPosition } from "../../consensus/types";
import { compareIds, type LogIndex, type MemberId, type Revision, type Term } from "../../base/ids";
import { snapshotPieceBytes, snapshotPieceBytesMax } from "../../base/limits";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { decodeJson, encodeJson } from "../requests/peer-json";
import type { DatabaseImage } from "../../storage/ports";

/** The version of the manifest's format, and of the database that it describes. */
const manifestVersion = 1;
/** A follower requests this many bytes of a manifest. That is enough to get the whole manifest in one response. */
export const manifestBytesMax = 4_096;

const ManifestShape = Type.Object({
  index: Type.Integer(),
  term: Type.Integer(),
  revision: Type.Integer(),
  bytes: Type.Integer({ minimum: 1 }),
  sha256: Type.String({ pattern: "^[0-9a-f]{64}$" }),
  pieceBytesMax: Type.Integer({ minimum: snapshotPieceBytes }),
});

/** What a follower is told about a snapshot before it downloads it. */
export interface SnapshotManifest {
  readonly index: LogIndex;
  readonly term: Term;
  readonly revision: Revision;
  readonly bytes: number;
  /** The SHA-256 of the whole file. */
  readonly digest: Uint8Array;
  /** The largest piece that the sender returns. */
  readonly pieceBytesMax: number;
}

/** The name of the manifest for the snapshot at this position. */
export function manifestName({ term, index }: Pick<SnapshotPosition, "term" | "index">): string {
  return `snapshot-${term}-${index}.json`;
}

/**
 * The name by which followers request the snapshot's data. It contains the hash instead of the log position,
 * because database files at the same position can differ in their bytes.
 */
export function dataName(digest: Uint8Array): string {
  return `snapshot-${Buffer.from(digest).toString("hex")}`;
}

/** Like {@link dataName}, but the sender may compress a piece with zstd. It is then shorter than requested. */
export function compressedName(digest: Uint8Array): string {
  return `${dataName(digest)}.zst`;
}

export function encodeManifest(
  { appliedIndex, appliedTerm, revision, bytes }: DatabaseImage,
  digest: Uint8Array,
): Uint8Array {
  return encodeJson({
    version: manifestVersion,
    index: appliedIndex,
    term: appliedTerm,
    revision,
    bytes,
    sha256: Buffer.from(digest).toString("hex"),
    pieceBytesMax: snapshotPieceBytesMax,
    // Without this field, release 0.8.0 requests no compressed pieces.
    compresses: true,
  });
}

/** Decodes a manifest. Throws if it does not match `position` or has an unknown format version. */
export function decodeManifest(encoded: Uint8Array, position: SnapshotPosition): SnapshotManifest {
  if (encoded.length === 0) throw new Error("the snapshot is no longer available from the sender");
  const { version } = decodeJson(Type.Object({ version: Type.Integer() }), encoded);
  if (version !== manifestVersion) {
    throw new Error(
      `the snapshot manifest has version ${version}, but this release supports version ${manifestVersion}`,
    );
  }
  const { index, term, revision, bytes, sha256, pieceBytesMax } = decodeJson(ManifestShape, encoded);
  if (index !== position.index || term !== position.term) {
    throw new Error(`the manifest of the snapshot at entry ${position.index} specifies entry ${index}`);
  }
  return { index, term, revision, bytes, digest: Buffer.from(sha256, "hex"), pieceBytesMax };
}

/** Returns the Raft configuration that these members form. */
export function configurationIn(members: readonly Uint8Array[]): Configuration {
  const voters: MemberId[] = [];
  const learners: MemberId[] = [];
  for (const encoded of members) {
    const { ID, isLearner } = fromBinary(MemberSchema, encoded);
    (isLearner ? learners : voters).push(ID);
  }
  return { voters: voters.sort(compareIds), learners: learners.sort(compareIds) };
}

/** Whether two configurations have the same members. */
export function sameConfiguration(a: Configuration, b: Configuration): boolean {
  const textOf = (ids: readonly MemberId[]) => ids.toSorted(compareIds).join();
  return textOf(a.voters) === textOf(b.voters) && textOf(a.learners) === textOf(b.learners);
}
