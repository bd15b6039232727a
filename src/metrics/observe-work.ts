/**
 * Updates the metrics of a member's work: puts, transactions, ranges, compactions, checkpoints and snapshots.
 */
import type { WorkObserver } from "../member/work-observer";
import type { PutRequest, TxnRequest, TxnResponse } from "../proto/gen/etcd/rpc_pb";
import type { Metrics } from "./metrics";

/** Counts a put and its size. As in etcd, the size is the length of the key plus the length of the value. */
export function countPut({ mvcc }: Metrics, { key, value }: PutRequest): void {
  mvcc.puts.inc();
  mvcc.putBytes.inc(key.length + value.length);
}

/**
 * Counts the operations of a transaction. As in etcd, the transaction itself only counts if it ran more than
 * one operation.
 */
export function countTxn(metrics: Metrics, request: TxnRequest, response: TxnResponse): void {
  if (countOperations(metrics, request, response) > 1) metrics.mvcc.txns.inc();
}

function countOperations(metrics: Metrics, request: TxnRequest, response: TxnResponse): number {
  const { mvcc } = metrics;
  // Each comparison reads one key.
  mvcc.ranges.inc(request.compare.length);
  const branch = response.succeeded ? request.success : request.failure;
  let count = 0;
  for (const [at, { request: operation }] of branch.entries()) {
    const answer = response.responses[at]?.response;
    if (operation.case === "requestTxn") {
      if (answer?.case === "responseTxn") count += countOperations(metrics, operation.value, answer.value);
      continue;
    }
    count++;
    if (operation.case === "requestPut") countPut(metrics, operation.value);
    else if (operation.case === "requestDeleteRange") mvcc.deletes.inc();
    else mvcc.ranges.inc();
  }
  return count;
}

export function workObserver(metrics: Metrics): WorkObserver {
  const { mvcc, backend, server, snap, watch } = metrics;
  const answered = server.rangeDuration.of("true");
  return {
    ranged(tookMs, succeeded) {
      mvcc.ranges.inc();
      (succeeded ? answered : server.rangeDuration.of("false")).observe(tookMs / 1_000);
    },
    txnRead: (request, response) => countTxn(metrics, request, response),
    watchEventsSent(tookMs, events) {
      watch.sendEvents.observe(tookMs / 1_000);
      watch.sendEvent.observe(tookMs / 1_000 / events);
    },
    watchControlSent: (tookMs) => watch.sendControl.observe(tookMs / 1_000),
    watchProgressSent: (tookMs) => watch.sendProgress.observe(tookMs / 1_000),
    compactionStep(tookMs, removedRows) {
      mvcc.compactedKeys.inc(removedRows);
      // One compaction step cleans both the database and the key index, so both metrics get the same duration.
      mvcc.compactionPause.observe(tookMs);
      mvcc.indexCompactionPause.observe(tookMs);
    },
    compactionEnded(tookMs) {
      mvcc.compaction.observe(tookMs);
      mvcc.lastCompaction.set(Math.floor(Date.now() / 1_000));
    },
    defragmentationBegins() {
      const beganAtMs = performance.now();
      backend.defragInflight.inc();
      return () => {
        backend.defragInflight.dec();
        backend.defrag.observe((performance.now() - beganAtMs) / 1_000);
      };
    },
    checkpointEnded(tookMs, pacedMs) {
      snap.save.observe(tookMs / 1_000);
      snap.sync.observe(Math.max(0, tookMs - pacedMs) / 1_000);
    },
    snapshotTaken: (tookMs) => backend.snapshot.observe(tookMs / 1_000),
    hashed: (tookMs, atRevision) => (atRevision ? mvcc.hashRevision : mvcc.hash).observe(tookMs / 1_000),
    receivedPieceSynced: (tookMs) => snap.databaseSync.observe(tookMs / 1_000),
    receivedSnapshotSaved: (tookMs) => snap.databaseSave.observe(tookMs / 1_000),
    promotion(refusal) {
      if (refusal === undefined) server.learnerPromoteSuccesses.inc();
      else server.learnerPromoteFailures.of(refusal).inc();
    },
  };
}
