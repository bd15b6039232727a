/** Checks that the URL of `--into` leads to the cluster that a standby copies. */
import { compareBytes } from "../../base/bytes";
import { hex16 } from "../../base/ids";
import { wasRefused } from "../../client/grpc-client";
import type { RestClient } from "../../client/rest-client";
import { allKeys } from "../../migration/cluster-reader";
import type { RangeResponse } from "../../proto/gen/etcd/rpc_pb";
import { withQuery } from "../backup/common";
import { Failure } from "../framework/failure";
import type { Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { bytesIn } from "../json-bytes";
import { getBody, sendRequest } from "../rest-request";
import type { SourceStore } from "./source-store";
import type { ResponseOf } from "../rest-operations";

const comparedKeysMax = 100;
/** How long a standby gets to copy the source's latest writes, which may include the deletion. */
const catchUpMs = 5_000;
const pollMs = 50;

type KeyPage = ResponseOf<"GET", "/keys">;

export class SourceCheck {
  private constructor(
    private readonly remote: Remote,
    /** The member of the standby that is compared with the source. */
    readonly client: RestClient,
    private readonly source: SourceStore,
    private readonly sourceClusterId: string,
  ) {}

  /** Throws unless `remote` is a standby that still has the history of its source. */
  static async of(remote: Remote, source: SourceStore): Promise<SourceCheck> {
    const { client, body } = await sendRequest(remote, { method: "GET", path: "/overview" });
    const { standby } = body!;
    const refusal = (reason: string): Failure => new Failure(1, safe(`${client.endpoint} ${reason}`));
    if (standby === undefined)
      throw refusal(
        "is not a standby; omit --into to undelete in that cluster, or pass the standby as --endpoints",
      );
    if (standby.sourceClusterId === undefined || standby.state === "copying")
      throw refusal("does not have a complete copy of its source yet; see keelson status");
    if (standby.state === "stopped")
      throw refusal(
        "has stopped following, because its source was restored or replaced, so --into cannot be used; see keelson status",
      );
    source.knownQuotaBytes = standby.source?.quotaBytes;
    return new SourceCheck(remote, client, source, standby.sourceClusterId);
  }

  /**
   * Throws unless the URL is the source. Returns the source's revision. The cluster ID is not enough, because etcd
   * derives it from the flags: a cluster that is founded again has the same one.
   */
  async verify(): Promise<bigint> {
    // The standby is read first, so that the real source cannot be behind it.
    const own = await this.#firstKeys(comparedKeysMax);
    const revision = BigInt(own.revision);
    const latest = (await this.#sourceKeys(0n))!;
    const { clusterId, revision: sourceRevision } = latest.header!;
    const refusal = (reason: string): Failure =>
      new Failure(1, safe(`--into ${this.source.url} is not the source of this standby: ${reason}`));
    if (hex16(clusterId) !== this.sourceClusterId)
      throw refusal(`its cluster ID is ${hex16(clusterId)}, and the source's is ${this.sourceClusterId}`);
    const sameId = "although the cluster ID is the same; it may have been restored or created again";
    if (sourceRevision < revision)
      throw refusal(`its revision ${sourceRevision} is behind the standby's ${revision}, ${sameId}`);
    const then = await this.#sourceKeys(revision);
    const hasOtherCount = then !== undefined && String(then.count) !== own.count;
    if (hasOtherCount || !canFollow(then ?? latest, own))
      throw refusal(`its keys at revision ${revision} differ from the standby's, ${sameId}`);
    return sourceRevision;
  }

  /** Waits briefly until the standby has `sourceRevision`. Returns a warning if it does not. */
  async awaitRevision(sourceRevision: bigint): Promise<string[]> {
    for (const deadlineMs = performance.now() + catchUpMs; ; await Bun.sleep(pollMs)) {
      const { revision } = await this.#firstKeys(1);
      if (BigInt(revision) >= sourceRevision) return [];
      if (performance.now() >= deadlineMs)
        return [
          `the standby is behind its source, at revision ${revision} of ${sourceRevision}, so it may lack the latest deletion`,
        ];
    }
  }

  #firstKeys(limit: number): Promise<KeyPage> {
    return getBody(this.remote, withQuery("/keys", { keysOnly: true, limit }), { client: this.client });
  }

  /** Undefined if the source has compacted that revision. */
  async #sourceKeys(revision: bigint): Promise<RangeResponse | undefined> {
    try {
      return await this.source.call("range", {
        ...allKeys,
        keysOnly: true,
        limit: BigInt(comparedKeysMax),
        revision,
      });
    } catch (error) {
      if (wasRefused(error, "compacted")) return undefined;
      throw this.source.failureOf(error);
    }
  }
}

/** Whether the source's first keys can be the standby's first keys, or a later state of them. */
function canFollow({ kvs }: RangeResponse, own: KeyPage): boolean {
  const revision = BigInt(own.revision);
  const last = own.keys.length === comparedKeysMax ? bytesIn(own.keys.at(-1)!, "key") : undefined;
  return kvs.every(({ key, createRevision, modRevision }) => {
    if (createRevision > revision || (last !== undefined && compareBytes(key, last) > 0)) return true;
    const copy = own.keys.find((one) => bytesIn(one, "key").equals(key));
    return (
      copy?.createRevision === String(createRevision) &&
      (modRevision > revision || copy.modRevision === String(modRevision))
    );
  });
}
