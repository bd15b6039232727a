/** Gives the standby's engine access to the leader's store, for one term. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { thisMember } from "../../api/caller";
import { fromBinaryString } from "../../base/bytes";
import { GrpcCode, isRefusal, refuse, refuseApplied, StoreError } from "../../base/errors";
import type { Revision, Term } from "../../base/ids";
import type { RequestOf } from "../../client/grpc-client";
import type { MemberWith } from "../../member/member";
import type { Activity, ImportedAuth, KeyPage, StandbyHost, StandbyView } from "../../migration/standby/host";
import { type KeyVersion, versionOfRecord } from "../../migration/standby/key-version";
import { RangeRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { type Command, StandbyChangeSchema } from "../../proto/gen/keelson/command_pb";
import { MoveInRequestSchema } from "../../proto/gen/keelson/move_pb";
import type { AuthContents } from "../../state/auth/auth-table";
import { type Findings, findingsCodec } from "../../state/standby/record";

export type StandbyMember = MemberWith<"cluster" | "propose" | "requests" | "state" | "time">;

const retryMs = 500;
const snapshotRetryMs = 5_000;
const pageKeysMax = 500;
const pageBytesMax = 512 * 1024;
const sliceLeases = 10_000;

export function standbyOperation(
  change: NonNullable<MessageInitShape<typeof StandbyChangeSchema>["change"]>,
): Command["operation"] {
  return { case: "standby", value: create(StandbyChangeSchema, { change }) };
}

export function lacksSpace(error: unknown): error is StoreError {
  return error instanceof StoreError && error.code === GrpcCode.resourceExhausted;
}

interface HostParts {
  readonly member: StandbyMember;
  readonly term: Term;
  /** Aborted when the engine is stopped. */
  readonly signal: AbortSignal;
  storeSnapshot(): Promise<string>;
  report(activity: Activity): void;
}

export class LeaderHost implements StandbyHost {
  constructor(private readonly parts: HostParts) {}

  /** The database is closed soon after the member begins to stop. */
  get #state(): StandbyMember["state"] {
    const { member, signal } = this.parts;
    if (signal.aborted || member.stopping) throw refuse("stopped");
    return member.state;
  }

  async view(): Promise<StandbyView> {
    const { standby, revision, compactedRevision, store, migration, keys } = this.#state;
    return {
      record: standby.record!,
      revision,
      compactedRevision,
      lastBump: keys.bumps.at(-1) ?? 0,
      keys: store.index.live,
      step: migration.status().step,
      nowMs: Math.floor(this.parts.member.logTimeMs()),
    };
  }

  async page(from: string, revision: Revision): Promise<KeyPage> {
    const range = { key: fromBinaryString(from), rangeEnd: Uint8Array.of(0), revision: BigInt(revision) };
    const read = this.#state.keys.rangeSliced(create(RangeRequestSchema, range));
    try {
      // A slice is empty if it has visited only deleted keys.
      for (; !this.parts.member.stopping; await this.parts.member.yield()) {
        const { records, done } = read.next(pageKeysMax, pageBytesMax);
        const versions = records.map(versionOfRecord);
        if (done || versions.length > 0)
          return { versions, next: done ? undefined : `${versions.at(-1)!.key}\0` };
      }
      throw refuse("stopped");
    } finally {
      read.close();
    }
  }

  async version(key: string, revision: Revision): Promise<KeyVersion | undefined> {
    const { store } = this.#state;
    if (revision < store.compactedRevision) throw refuse("compacted");
    const record = store.record(key, revision);
    return record && versionOfRecord(record);
  }

  async fitsIn(after: Revision, bytesMax: number): Promise<boolean> {
    const { history, revision } = this.#state;
    return history.changes(after + 1, revision, Infinity, bytesMax).next > revision;
  }

  async leases(): Promise<BigInt64Array> {
    const { leases } = this.#state;
    const pairs = new BigInt64Array(2 * leases.size);
    let count = 0;
    for (const { id, grantedTtlSeconds } of leases.each()) {
      pairs[2 * count] = id;
      pairs[2 * count + 1] = BigInt(grantedTtlSeconds);
      if (++count % sliceLeases === 0) await this.parts.member.yield();
    }
    return pairs;
  }

  async auth(): Promise<AuthContents> {
    return this.#state.auth.contents();
  }

  step(request: RequestOf<"moveIn">): Promise<void> {
    return this.#write({ case: "moveIn", value: create(MoveInRequestSchema, request) });
  }

  save(findings: Findings, auth?: ImportedAuth): Promise<void> {
    const json = findingsCodec.encode(findings);
    return this.#write(standbyOperation({ case: "findings", value: { json, ...(auth && { auth }) } }));
  }

  confirmUntil(untilMs: number): Promise<void> {
    return this.#write(standbyOperation({ case: "confirmedUntilMs", value: BigInt(untilMs) }));
  }

  /** Without this snapshot, no complete copy would remain if the source were lost during the import. */
  async storeSnapshot(): Promise<string> {
    const { member, signal } = this.parts;
    for (; !signal.aborted; await member.pause(snapshotRetryMs)) {
      try {
        return await this.parts.storeSnapshot();
      } catch (error) {
        if (!lacksSpace(error)) throw error;
        await this.report({
          kind: "problem",
          text: `it must store its own data before it closes a gap: ${error.message}; free disk space on the leader, or discard history with keelson space compact`,
        });
      }
    }
    throw refuse("stopped");
  }

  async report(activity: Activity): Promise<void> {
    if (!this.parts.signal.aborted) this.parts.report(activity);
  }

  /** Every operation may be repeated. Giving up would waste a snapshot of the source, and leave the outcome unknown. */
  async #write(operation: Command["operation"]): Promise<void> {
    const { member, term, signal } = this.parts;
    for (; !signal.aborted; await member.pause(retryMs)) {
      try {
        const result = await member.propose(operation, { caller: thisMember, isBounded: true }, term);
        if (result.kind === "refused") throw refuseApplied(result);
        return;
      } catch (error) {
        if (isRefusal(error, "moveOutOfStep", "badMove", "requestTooLarge")) throw error;
        if (!(error instanceof StoreError)) throw error;
        await this.report({
          kind: "problem",
          text: `the standby cannot store what it receives: ${error.message}`,
        });
      }
    }
    throw refuse("stopped");
  }
}
