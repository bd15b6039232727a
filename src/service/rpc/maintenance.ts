/** The Maintenance service (E13–E15). */
import { create } from "@bufbuild/protobuf";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { toCounter } from "../../base/ids";
import { waitingRangesMax } from "../../base/limits";
import type { WorkContext } from "../../member/housekeeping/waiters";
import type { MemberWith } from "../../member/member";
import {
  type AlarmMember,
  type AlarmRequest,
  AlarmRequest_AlarmAction,
  type AlarmResponse,
  AlarmResponseSchema,
  AlarmType,
  type DefragmentResponse,
  DefragmentResponseSchema,
  type DowngradeRequest,
  DowngradeRequest_DowngradeAction as DowngradeAction,
  type DowngradeResponse,
  DowngradeResponseSchema,
  type HashKVRequest,
  type HashKVResponse,
  HashKVResponseSchema,
  type HashResponse,
  HashResponseSchema,
  type MoveLeaderRequest,
  type MoveLeaderResponse,
  MoveLeaderResponseSchema,
  type SnapshotRequestSchema,
  type SnapshotResponseSchema,
  type StatusResponse,
  StatusResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { EncodedMessage } from "../../proto/encoded-message";
import { encodeInt64 } from "../../proto/wire";
import type { HashAnswer } from "../../state/mvcc/hash-kv";
import type { PinnedSnapshot } from "../../storage/ports";
import type { Call, ServerStream } from "../../api/call";
import { etcdClusterVersion, etcdLevel } from "../../base/version";
import { waitIn } from "../../base/trace";
import { discardsSnapshots } from "../../base/domain/copying-clients";
import { noteDownload } from "../snapshots/last-backup";
import { Gate } from "../../api/gate";
import { checkRoot } from "../auth/permissions";

type Host = MemberWith<"fence" | "cluster" | "health" | "membership" | "requests" | "state" | "storage">;
type SnapshotStream = ServerStream<typeof SnapshotRequestSchema, typeof SnapshotResponseSchema>;

/** How many key versions are hashed before yielding to the event loop. */
const hashSliceRows = 2_000;
/**
 * How many database bytes one SnapshotResponse carries. gRPC clients accept 4 MiB by default. The gateway keeps etcd's
 * size, because many readers of lines and WebSocket messages accept only 64 KiB.
 */
const grpcBlobBytes = 256 * 1024;
const gatewayBlobBytes = 32 * 1024;
const digestBytes = 32;
/** Pre-encoded pieces of a SnapshotResponse: the protobuf tags of two fields, and the whole `version` field. */
const [remainingBytesTag, blobTag] = [0x10, 0x1a];
const versionField = Uint8Array.of(0x22, etcdClusterVersion.length, ...Buffer.from(etcdClusterVersion));
/** The formats that etcd accepts for a downgrade target: major.minor ("3.5") or a full version ("3.5.0"). */
const downgradeVersion = /^\d+\.\d+(\.\d+(-[\w.-]+)?(\+[\w.-]+)?)?$/;

/** How many clients may download a snapshot at the same time, and how many more may wait. */
const snapshotsMax = 4;
const waitingSnapshotsMax = 64;
/**
 * A download fails if the client reads nothing for this long, so that it frees its slot for waiting clients.
 */
const stalledMsMax = 60_000;
/** How many hashes may be computed at the same time. Each one reads the whole store. */
const hashesMax = 2;

export class MaintenanceService {
  /**
   * Limits the snapshots that are sent at the same time. Each one needs a Worker thread, and may need a copy on disk.
   */
  readonly #snapshots = new Gate(snapshotsMax, waitingSnapshotsMax);
  readonly #hashes = new Gate(hashesMax, waitingRangesMax);

  constructor(private readonly member: Host) {}

  async alarm(request: AlarmRequest, call: Call): Promise<AlarmResponse> {
    if (request.action === AlarmRequest_AlarmAction.GET) {
      // Reads the alarms without a log entry, because the log may have no space left for one.
      await waitIn("consensus", call, this.member.linearizable());
      const wanted = ({ alarm }: AlarmMember): boolean =>
        request.alarm === AlarmType.NONE || alarm === request.alarm;
      return create(AlarmResponseSchema, {
        header: this.member.headers.message(this.member.state.revision),
        alarms: this.member.alarms().filter(wanted),
      });
    }
    checkRoot(this.member, call);
    const result = await this.member.write({ case: "alarm", value: request }, "alarm", call);
    return create(AlarmResponseSchema, {
      header: this.member.headers.message(result.revision),
      alarms: [...result.alarms],
    });
  }

  /**
   * Reports the status of this member, without asking others, so it works without a quorum. `dbSize` is never
   * 0, because etcdctl divides by it.
   */
  async status(): Promise<StatusResponse> {
    const { state, headers, options } = this.member;
    const { revision } = state;
    const { leader, term } = this.member.view;
    const { commit } = this.member.raft.status();
    const sizes = state.sizes();
    const errors = leader === 0n ? [refuse("noLeader").message] : [];
    for (const { memberID, alarm } of this.member.alarms()) {
      errors.push(`memberID:${memberID} alarm:${AlarmType[alarm] ?? alarm} `);
    }
    if (!this.member.hasData) errors.push(refuse("noDataYet").message);
    if (this.member.fence.reason !== undefined) errors.push(refuse("fenced").message);
    if (state.migration.isRunning) errors.push(refuse(state.standby.active ? "standby" : "movingIn").message);
    return create(StatusResponseSchema, {
      header: headers.message(revision),
      version: etcdLevel,
      dbSize: BigInt(sizes.totalBytes),
      leader,
      raftIndex: BigInt(commit),
      raftTerm: BigInt(term),
      raftAppliedIndex: BigInt(state.appliedIndex),
      errors,
      dbSizeInUse: BigInt(sizes.inUseBytes),
      isLearner: this.member.view.isLearner,
      storageVersion: etcdClusterVersion,
      dbSizeQuota: BigInt(options.quotaBytes),
      downgradeInfo: {},
    });
  }

  /**
   * Returns the database's free pages to the file system. Requests are served meanwhile. As in
   * etcd, the response has no header.
   */
  async defragment(_request: unknown, _call: Call, by?: WorkContext): Promise<DefragmentResponse> {
    await this.member.storage.housekeeping.defragmentation.run(by);
    return create(DefragmentResponseSchema);
  }

  /**
   * Hands leadership over to another member. Only the leader accepts this. As in
   * etcd, the response has no header.
   */
  async moveLeader({ targetID }: MoveLeaderRequest): Promise<MoveLeaderResponse> {
    await this.member.priority.moveForOperator(targetID);
    return create(MoveLeaderResponseSchema);
  }

  /**
   * Refuses every downgrade, because Keelson supports only one cluster version. Canceling succeeds: no
   * downgrade is ever in progress.
   */
  downgrade({ action, version }: DowngradeRequest): DowngradeResponse {
    switch (action) {
      case DowngradeAction.VALIDATE:
      case DowngradeAction.ENABLE:
        throw refuse(
          downgradeVersion.test(version) ? "invalidDowngradeTargetVersion" : "wrongDowngradeVersionFormat",
        );
      case DowngradeAction.CANCEL:
        return create(DowngradeResponseSchema, {
          header: this.member.headers.message(this.member.state.revision),
          version: etcdClusterVersion.replace(/\.\d+$/, ""),
        });
      default:
        throw new StoreError(GrpcCode.unknown, "etcdserver: unknown method");
    }
  }

  /**
   * Hashes the same data as HashKV. etcd hashes its database file instead, so the result is comparable only between
   * Keelson members.
   */
  async hash(_request: unknown, call: Call): Promise<HashResponse> {
    const { hash, revision } = await this.#hashes.pass(() => this.#hash(0, call, false), call);
    return create(HashResponseSchema, { header: this.member.headers.message(revision), hash });
  }

  async hashKV(request: HashKVRequest, call: Call): Promise<HashKVResponse> {
    if (request.revision > BigInt(Number.MAX_SAFE_INTEGER)) throw refuse("futureRev");
    // Any negative revision is treated as -1. As in etcd, the response still echoes the revision that was requested.
    const negative = request.revision < 0n;
    const asked = negative ? -1 : toCounter(request.revision, "revision");
    const { hash, compactRevision, hashRevision, revision } = await this.#hashes.pass(
      () => this.#hash(asked, call, true),
      call,
    );
    return create(HashKVResponseSchema, {
      header: this.member.headers.message(revision),
      hash,
      compactRevision: BigInt(compactRevision),
      hashRevision: negative && hashRevision === -1 ? request.revision : BigInt(hashRevision),
    });
  }

  async #hash(revision: number, call: Call, atRevision: boolean): Promise<HashAnswer> {
    const { observer } = this.member.options;
    const startedAtMs = this.member.monotonicMs();
    const { state } = this.member;
    const sliced = state.keys.hashBeforeCompaction(revision) ?? state.keys.hashKV(revision);
    try {
      for (;;) {
        const answer = sliced.next(hashSliceRows);
        if (answer !== undefined) {
          observer?.hashed(this.member.monotonicMs() - startedAtMs, atRevision);
          return answer;
        }
        await this.member.yield();
        if (this.member.stopping) throw refuse("stopped");
        if (call.canceled) throw refuse("canceled");
      }
    } finally {
      sliced.close();
    }
  }

  /**
   * Streams the current state as an etcd database file, then its SHA-256. As in etcd, the responses have no
   * header.
   */
  async snapshot(stream: SnapshotStream, call: Call): Promise<void> {
    for await (const _request of stream.requests) {
      await this.#snapshots.pass(() => this.#sendSnapshot(stream, call), call);
    }
  }

  async #sendSnapshot(stream: SnapshotStream, call: Call): Promise<void> {
    if (this.member.stopping) throw refuse("stopped");
    let snapshot: PinnedSnapshot | undefined;
    try {
      snapshot = await this.member.storage.snapshots.pin((listener) => call.onCancel(listener), "sequential");
      const taken = { takenAtMs: Date.now(), revision: snapshot.revision };
      const databaseBytes = snapshot.bytes - digestBytes;
      const blobBytes = stream.isGateway === true ? gatewayBlobBytes : grpcBlobBytes;
      let offset = 0;
      const stalled = this.#whenStalled(() => offset, call);
      // `snapshot.pieces` overwrites its buffers as it goes. That is safe, because gRPC and the gateway both copy a
      // blob before they accept the next blob.
      for await (const piece of snapshot.pieces(databaseBytes)) {
        for (let at = 0; at < piece.length; at += blobBytes) {
          const blob = piece.subarray(at, at + blobBytes);
          offset += blob.length;
          if (!this.#send(stream, blob, databaseBytes - offset)) {
            await waitIn("respond", call, Promise.race([stream.drained(), stalled]));
          }
        }
      }
      this.#send(stream, await snapshot.digest(), 0);
      if (!call.canceled && !discardsSnapshots(call.userAgent))
        await noteDownload(this.member.options.dataDirectory, taken);
    } catch (error) {
      if (this.member.stopping) throw refuse("stopped");
      if (call.canceled) throw refuse("canceled");
      throw error;
    } finally {
      snapshot?.close();
    }
  }

  /** Rejects when `sentBytes` has not grown for `stalledMsMax`. Otherwise it never settles. */
  #whenStalled(sentBytes: () => number, call: Call): Promise<never> {
    const stalled = Promise.withResolvers<never>();
    // The promise is only awaited while the client is slow. A rejection at another time must not count as
    // unhandled.
    stalled.promise.catch(() => {});
    const look = async (before: number): Promise<void> => {
      await this.member.pause(stalledMsMax);
      if (call.canceled || this.member.stopping) return;
      if (sentBytes() > before) return look(sentBytes());
      stalled.reject(
        new StoreError(GrpcCode.deadlineExceeded, "the client has not read any snapshot data for a minute"),
      );
    };
    void look(0);
    return stalled.promise;
  }

  #send(stream: SnapshotStream, blob: Uint8Array, remainingBytes: number): boolean {
    // The SnapshotResponse is encoded by hand, because the protobuf library would copy the blob.
    const remaining = remainingBytes === 0 ? [] : [remainingBytesTag, ...encodeInt64(BigInt(remainingBytes))];
    const head = Uint8Array.of(...remaining, blobTag, ...encodeInt64(BigInt(blob.length)));
    return stream.send(new EncodedMessage([head, blob, versionField]));
  }
}
