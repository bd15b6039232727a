/** How quotas are stored: one named record for each prefix or user. */
import { Type } from "@sinclair/typebox";
import type { QuotaLimits, QuotaTarget } from "../../base/domain/quota";
import { type Codec, jsonCodec } from "../database/codecs";
import { declareRecords } from "../database/kinds";

const amount = Type.Optional(Type.Integer({ minimum: 0 }));
const rate = Type.Optional(Type.Integer({ minimum: 1 }));

/**
 * Whether a write is refused depends on this schema, so all members must interpret it alike. A release may add optional
 * fields, but must not change the existing ones.
 */
const codec: Codec<QuotaLimits> = jsonCodec(
  Type.Object({
    bytes: amount,
    keys: amount,
    requestsPerSecond: rate,
    writeBytesPerSecond: rate,
    watches: amount,
    leases: amount,
    weight: Type.Optional(Type.Number({ exclusiveMinimum: 0 })),
    warnOnly: Type.Optional(Type.Boolean()),
  }),
);

/** Written from feature level 5 on. */
export const quotaKind = declareRecords({
  id: "quota",
  codec,
  restore: "from-cluster",
  rebase: "keep",
  export: "keep",
});

export function recordNameOf({ kind, name }: QuotaTarget): string {
  return `${kind}:${name}`;
}

/** Undefined for a kind of target that only a newer release knows. */
export function targetOf(recordName: string): QuotaTarget | undefined {
  const kind = (["prefix", "user"] as const).find((one) => recordName.startsWith(`${one}:`));
  return kind && { kind, name: recordName.slice(kind.length + 1) };
}
