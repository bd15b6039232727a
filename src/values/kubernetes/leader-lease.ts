/** Reads and rewrites the Lease with which a controller manager or a scheduler elects its leader. */
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { toBinaryString } from "../../base/bytes";
import { isRecord } from "../field-diff";
import { readObject } from "./object";

export const electingComponents = ["kube-controller-manager", "kube-scheduler"] as const;

export const leaderLeaseKey = (prefix: string, component: string): string =>
  `${prefix}leases/kube-system/${component}`;

export interface LeaderRecord {
  /** Empty if the last leader has released the Lease. */
  readonly holder: string;
  readonly durationMs: number;
  readonly renewedAtMs: number;
}

const protobufStart = "k8s\0";

/** Undefined if the value is encrypted, or is not a Lease that is used for an election. */
export async function leaderRecordOf(value: Uint8Array): Promise<LeaderRecord | undefined> {
  const decoded = await readObject(value);
  const spec = typeof decoded === "string" ? undefined : decoded.object["spec"];
  if (!isRecord(spec)) return undefined;
  const { holderIdentity, leaseDurationSeconds, renewTime } = spec;
  const holder = typeof holderIdentity === "string" ? holderIdentity : "";
  const [durationMs, renewedAtMs] = [Number(leaseDurationSeconds) * 1_000, Date.parse(String(renewTime))];
  return durationMs > 0 && renewedAtMs > 0 ? { holder, durationMs, renewedAtMs } : undefined;
}

/** Returns the Lease `value` with another holder and renewal time. */
export function withHolder(value: Uint8Array, holder: string, nowMs: number): Uint8Array {
  if (toBinaryString(value.subarray(0, protobufStart.length)) !== protobufStart) {
    const lease = JSON.parse(Buffer.from(value).toString()) as { spec: object };
    // Kubernetes requires exactly six decimal places.
    const renewTime = new Date(nowMs).toISOString().replace("Z", "000Z");
    return Buffer.from(
      JSON.stringify({ ...lease, spec: { ...lease.spec, holderIdentity: holder, renewTime } }),
    );
  }
  const time = new BinaryWriter().tag(1, WireType.Varint).int64(Math.floor(nowMs / 1_000));
  time.tag(2, WireType.Varint).int32((nowMs % 1_000) * 1e6);
  // The field numbers are those of `runtime.Unknown`, `Lease` and `LeaseSpec`.
  const editSpec: Edit = (spec) =>
    withField(
      withField(spec, 1, () => Buffer.from(holder)),
      4,
      () => time.finish(),
    );
  const envelope = withField(value.subarray(protobufStart.length), 2, (lease) =>
    withField(lease, 2, editSpec),
  );
  return Buffer.concat([Buffer.from(protobufStart), envelope]);
}

type Edit = (content: Uint8Array) => Uint8Array;

/** Replaces or adds a length-delimited field. The fields stay in the order of their numbers, as Kubernetes writes them. */
function withField(message: Uint8Array, number: number, edit: Edit): Uint8Array {
  const [reader, earlier, later] = [new BinaryReader(message), new BinaryWriter(), new BinaryWriter()];
  let content: Uint8Array = new Uint8Array(0);
  while (reader.pos < reader.len) {
    const [found, type] = reader.tag();
    if (found === number) content = reader.bytes();
    else (found < number ? earlier : later).tag(found, type).raw(reader.skip(type));
  }
  return earlier.tag(number, WireType.LengthDelimited).bytes(edit(content)).raw(later.finish()).finish();
}
