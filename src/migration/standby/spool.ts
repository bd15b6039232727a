/**
 * Collects the source's writes while a snapshot is downloaded and imported. Otherwise a large and busy source would
 * always be too far ahead afterwards (`backlog.ts`), and the standby would need one snapshot after another.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Revision } from "../../base/ids";
import { WatchResponseSchema } from "../../proto/gen/etcd/rpc_pb";
import { type Changes, Follower, stallCheckMs } from "../follower";
import { sleep } from "../ports";
import { limitBacklog } from "./follow";
import { ownLeases } from "./host";
import { StandbyLeases } from "./leases";
import type { Session, SpoolFile } from "./session";

/** Writes are collected for this long, so that the file has few records. */
const batchIntervalMs = 200;

/** It only saves work. After any failure it is empty, and the next session decides how to catch up. */
export class Spool {
  readonly #ended = new AbortController();
  #file: SpoolFile | undefined;

  /** Starts a watch after `revision`, which must not be later than the snapshot. */
  constructor(
    private readonly session: Session,
    revision: Revision,
    file: SpoolFile,
  ) {
    this.#file = file;
    const follower = new Follower(session.source, revision, { reconnects: false });
    const signal = AbortSignal.any([session.source.signal, this.#ended.signal]);
    Promise.all([this.#fill(follower, signal), limitBacklog(session, follower, signal)]).catch(() => {
      follower[Symbol.dispose]();
      this[Symbol.dispose]();
    });
  }

  [Symbol.dispose](): void {
    this.#ended.abort();
    this.#file?.[Symbol.dispose]();
    this.#file = undefined;
  }

  async #fill(follower: Follower, signal: AbortSignal): Promise<never> {
    for (; ; await sleep(this.session.source.clock, batchIntervalMs, signal)) {
      const events = (await follower.take(stallCheckMs)).flat().map((kv) => ({ kv }));
      if (events.length > 0)
        this.#file?.append(toBinary(WatchResponseSchema, create(WatchResponseSchema, { events })));
    }
  }

  /** Applies the revisions after the standby's, until none is left. */
  async drain(): Promise<void> {
    const { host, source, target } = this.session;
    const leases = new StandbyLeases(source, target, await ownLeases(host));
    for (let record; (record = this.#file?.next()) !== undefined;) {
      const revisions = revisionsIn(record).filter(([kv]) => kv!.modRevision > target.revision);
      if (revisions.length === 0) continue;
      // Behind a proxy, a lagging member may have sent the snapshot.
      if (Number(revisions[0]![0]!.modRevision) !== target.revision + 1) return;
      await leases.grantFor(revisions);
      await target.apply(revisions);
    }
  }
}

function revisionsIn(record: Uint8Array): Changes[] {
  const changes = fromBinary(WatchResponseSchema, record).events.map(({ kv }) => kv!);
  return [...Map.groupBy(changes, ({ modRevision }) => modRevision).values()];
}
