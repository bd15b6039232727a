/** Checks that a standby equals its source, and that it never destroys its copy. */
import { create } from "@bufbuild/protobuf";
import type { Revision } from "../../../src/base/ids";
import { allKeys } from "../../../src/migration/cluster-reader";
import { RangeRequestSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import type { StateMachine } from "../../../src/state/state-machine";
import { modelRecord } from "../../model/kv-model";
import { checkHistory } from "../migration/checks";
import { latin1 } from "../replies";
import { claim } from "../violation";
import type { StandbyContext } from "./context";
import { keysOf, type SourceHistory } from "./history";
import type { EventfulSource } from "./source";

const everything = create(RangeRequestSchema, allKeys);

export class CopyJudge {
  /** The revision of each snapshot that the standby has stored of itself. */
  readonly #snapshots = new Map<string | undefined, Revision>();
  /** The revisions at which a snapshot has failed for lack of space. */
  readonly #withoutSpace = new Set<Revision>();
  /** The store after the previous entry. */
  #before = { revision: 1, compacted: -1 };
  /** The last revision at which the standby had a complete copy. */
  #complete: Revision = 1;
  /** The revisions after this one are from the source's second history. */
  #switchedAfter: Revision = Infinity;

  constructor(
    private readonly context: StandbyContext,
    private readonly source: EventfulSource,
  ) {}

  /** Returns the name of the snapshot. */
  stored(revision: Revision): string {
    const name = `snapshot-${this.#snapshots.size}`;
    this.#snapshots.set(name, revision);
    return name;
  }

  checkMember(name: string, { standby, keys, revision }: StateMachine): void {
    if (standby.active === undefined || standby.lacksCopy) return;
    claim(
      this.#historyOf(revision).had(keys.range(everything).records.map(latin1), revision),
      `standby: ${name} differs from the source at revision ${revision}`,
    );
    this.context.count("members compared with the source");
  }

  /** Called when an entry is first applied, up to the promotion. */
  stepped(isImport: boolean): void {
    const { model, standby } = this.context.truth;
    const { divergence } = standby.findings;
    claim(
      divergence === undefined || this.source.replacement !== undefined,
      `standby: a healthy source is judged diverged: ${divergence}`,
    );
    if (isImport && model.compacted > this.#before.compacted) this.#checkGap();
    if (isImport && model.revision > this.#before.revision) {
      claim(divergence === undefined, "standby: keys are imported after a divergence");
      this.#checkSwitch();
      checkHistory(model, this.#historyOf(model.revision).model, this.#before.revision);
    }
    this.#before = { revision: model.revision, compacted: model.compacted };
    if (standby.isActive && !standby.lacksCopy) this.#complete = model.revision;
  }

  lackedSpace(revision: Revision): void {
    this.#withoutSpace.add(revision);
  }

  checkRelease({ standby, revision, compactedRevision }: StateMachine): void {
    const { releaseSnapshot } = standby.record!;
    if (releaseSnapshot !== undefined || !this.#withoutSpace.has(this.#complete))
      this.#requireSnapshot(releaseSnapshot, "the release");
    claim(
      revision > this.source.original.model.revision && compactedRevision === revision,
      `standby: after the release at revision ${revision}, clients of the source need not list again`,
    );
  }

  #historyOf(revision: Revision): SourceHistory {
    return revision > this.#switchedAfter ? this.source.current : this.source.original;
  }

  #checkGap(): void {
    const { truth, note } = this.context;
    const { model, standby } = truth;
    claim(
      model.compacted > this.#before.revision,
      "standby: the source's compaction is copied without a gap",
    );
    if (!standby.isConfirmed) return;
    this.#requireSnapshot(standby.findings.gap?.snapshot, "a gap");
    if (!standby.lacksCopy) note("gaps closed");
  }

  #requireSnapshot(name: string | undefined, event: string): void {
    claim(
      this.#snapshots.get(name) === this.#complete,
      `standby: no snapshot of revision ${this.#complete} was stored before ${event}`,
    );
  }

  /** A standby may follow the second history only if that continues its copy, or if no evidence is left. */
  #checkSwitch(): void {
    const { original, replacement } = this.source;
    if (replacement === undefined || this.#switchedAfter < Infinity || this.#isImportOf(original)) return;
    const isOtherCluster =
      this.#before.revision > 1 && replacement.store.clusterId !== original.store.clusterId;
    claim(
      !isOtherCluster && !replacement.contradicts(original.model, this.#complete),
      `standby: the copy at revision ${this.#complete} is overwritten with another history`,
    );
    this.#switchedAfter = this.#before.revision;
    this.context.note("follows another history without evidence of a divergence");
  }

  #isImportOf(history: SourceHistory): boolean {
    const { model, standby } = this.context.truth;
    const range = [this.#before.revision + 1, model.revision] as const;
    const known = new Set(history.model.changes(...range).map((version) => modelRecord(version)));
    // In a gap, the importer invents the revisions of deletes.
    const imported = model
      .changes(...range)
      .filter(({ version, main }) => version > 0 || main > model.compacted);
    return (
      imported.every((version) => known.has(modelRecord(version))) &&
      (standby.isInGap(model.revision) || history.had(keysOf(model), model.revision))
    );
  }
}
