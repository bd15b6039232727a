/** Alters one member's stored state as a bug would: all checksums and totals stay valid. */
import { create } from "@bufbuild/protobuf";
import { AlarmRequestSchema, AlarmType } from "../../src/proto/gen/etcd/rpc_pb";
import { PublishMemberSchema } from "../../src/proto/gen/keelson/command_pb";
import type { ClusterTable } from "../../src/state/cluster-table";
import { labelOf } from "../../src/state/database/kinds";
import { SettingRows } from "../../src/state/database/setting-rows";
import { TimeMarks } from "../../src/state/history/time-marks";
import { writerBlockKind } from "../../src/state/history/writers";
import { encodeResult } from "../../src/state/idempotency/result-codec";
import { plainResultRow } from "../../src/state/idempotency/result-rows";
import { StoredResults } from "../../src/state/idempotency/stored-results";
import { RecordArena } from "../../src/state/mvcc/record-arena";
import type { StateMachine } from "../../src/state/state-machine";
import { storedKinds } from "../../src/state/stored-kinds";
import { LeaseTable } from "../../src/state/lease/lease-table";

const tables: Record<string, (state: StateMachine) => unknown> = {
  alarms: ({ cluster }) =>
    (cluster as ClusterTable).alarm(
      create(AlarmRequestSchema, { action: 1, memberID: 7n, alarm: AlarmType.NOSPACE }),
    ),
  members({ cluster }) {
    const { ID: memberId, name } = cluster.members()[0]!;
    (cluster as ClusterTable).publish(
      create(PublishMemberSchema, { memberId, name, clientUrls: ["http://127.0.0.1:1"] }),
    );
  },
  kept_results({ store, revision, timeMs }) {
    const result = encodeResult({ kind: "put", revision, version: 1, previous: undefined })!;
    new StoredResults(store.journal).insert(
      plainResultRow(Buffer.from("key"), timeMs, Buffer.from("hash"), result),
    );
  },
  leases: ({ store }) => new LeaseTable(store.journal).grant(77n, 3_600),
  position: ({ store }) => store.compact(1),
  revisions({ store: { rows, journal } }) {
    const sequence = journal.position.nextSequence - 1;
    const { main, sub, checksum, record } = rows.peek(sequence, 0, new RecordArena());
    rows.remove(sequence, checksum);
    journal.position.nextSequence--;
    rows.append(main, sub, record.with(record.length - 1, record.at(-1)! ^ 1));
  },
  time_marks: ({ store }) => new TimeMarks(store.journal).forgetAfter(0),
};

/** The newest block of writers is read from memory, so an older one must exist before it can be altered. */
export function writesBeforeAltering(part: string): number {
  return part === labelOf(writerBlockKind) ? 520 : 3;
}

/** `part` is one of `replicatedParts()`. Rows of settings get an arbitrary value, so do not load them again. */
export function alterState(state: StateMachine, part: string): void {
  const [kind] = storedKinds.where((one) => labelOf(one) === part);
  const rows = new SettingRows(state.store.journal, storedKinds);
  if (kind === undefined) tables[part]!(state);
  else if (kind === writerBlockKind)
    rows.set(
      writerBlockKind.prefix + writerBlockKind.key.encode(0),
      writerBlockKind.codec.encode([[["mallory", "unix", "client"]], [1, 512]]),
    );
  else rows.set(kind.layout === "value" ? kind.name : `${kind.prefix}1`, "altered");
  state.flush();
}
