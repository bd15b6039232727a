/** Reads and changes the name and color of the cluster. */
import type { Call } from "../api/call";
import { assert } from "../base/assert";
import {
  type ClusterLabel,
  faultOfLabelName,
  type LabelColor,
  labelColors,
} from "../base/domain/cluster-label";
import { waitIn } from "../base/trace";
import type { MemberWith } from "../member/member";
import { labelIn, labelKind, labelRecordName } from "../state/label-record";
import { checkRoot } from "./auth/permissions";
import { RecordService } from "./records";

export class LabelService {
  readonly #records: RecordService;

  constructor(private readonly member: MemberWith<"requests" | "state">) {
    this.#records = new RecordService(member);
  }

  /** Linearizable. `ClusterView.label` has this member's copy, which needs no quorum. */
  async get(call?: Call): Promise<ClusterLabel | undefined> {
    await waitIn("consensus", call, this.member.linearizable());
    return labelIn(this.member.state.namedRecords);
  }

  /** `name` must be valid. Without a color, the current one is kept. */
  async set(name: string, color: LabelColor | undefined, call: Call): Promise<ClusterLabel> {
    assert(faultOfLabelName(name) === undefined, "the cluster name must be validated by the caller");
    checkRoot(this.member, call);
    const label = { name, color: color ?? (await this.get())?.color ?? labelColors[0] };
    await this.#records.put(labelKind, labelRecordName, label, call);
    return label;
  }

  /** Does nothing if the cluster has no label. */
  async remove(call: Call): Promise<void> {
    checkRoot(this.member, call);
    if ((await this.get()) !== undefined) await this.#records.delete(labelKind, labelRecordName, call);
  }
}
