/** What the engine needs from the leader on which it runs. Arguments and results can be sent between threads. */
import type { Revision } from "../../base/ids";
import type { RequestOf } from "../../client/grpc-client";
import type { AuthContents } from "../../state/auth/auth-table";
import type { Findings, StandbyRecord } from "../../state/standby/record";
import type { LeaseTtls } from "../source";
import type { KeyVersion } from "./key-version";

export interface StandbyView {
  readonly record: StandbyRecord;
  readonly revision: Revision;
  readonly compactedRevision: Revision;
  /** The last revision at which a restore of the source skipped revisions, or 0. */
  readonly lastBump: Revision;
  readonly keys: number;
  /** The number of migration steps so far. */
  readonly step: number;
  /** Log time. */
  readonly nowMs: number;
}

export interface KeyPage {
  readonly versions: readonly KeyVersion[];
  /** Where the next page starts. Undefined for the last page. */
  readonly next: string | undefined;
}

export interface ImportedAuth extends AuthContents {
  readonly generations: { readonly user: string; readonly generation: bigint }[];
}

/** What the engine is doing, or why it cannot follow. `text` is a clause without a final period. */
export interface Activity {
  readonly kind: "starting" | "following" | "problem";
  readonly text: string;
}

/** The methods that write retry until they succeed, and reject when the member is no longer the leader. */
export interface StandbyHost {
  view(): Promise<StandbyView>;
  /** Reads some keys, starting at `from`. This also works on a partial copy. */
  page(from: string, revision: Revision): Promise<KeyPage>;
  version(key: string, revision: Revision): Promise<KeyVersion | undefined>;
  /** Whether the revisions after `after` have at most about this size. */
  fitsIn(after: Revision, bytesMax: number): Promise<boolean>;
  /** The id and the TTL of each lease, in turn. A map would take much longer to send. */
  leases(): Promise<BigInt64Array>;
  auth(): Promise<AuthContents>;
  step(request: RequestOf<"moveIn">): Promise<void>;
  save(findings: Findings, auth?: ImportedAuth): Promise<void>;
  confirmUntil(untilMs: number): Promise<void>;
  /** Stores a snapshot of the standby on the leader, and returns its name. Waits for disk space if necessary. */
  storeSnapshot(): Promise<string>;
  report(activity: Activity): Promise<void>;
}

export const firstKey = "\0";

/** All keys of the standby at a revision, in order. */
export async function* ownKeys(host: StandbyHost, revision: Revision): AsyncGenerator<KeyVersion, void> {
  for (let from: string | undefined = firstKey; from !== undefined;) {
    const page: KeyPage = await host.page(from, revision);
    yield* page.versions;
    from = page.next;
  }
}

export async function ownLeases(host: StandbyHost): Promise<LeaseTtls> {
  const pairs = await host.leases();
  return new Map(Array.from({ length: pairs.length / 2 }, (_, at) => [pairs[2 * at]!, pairs[2 * at + 1]!]));
}
