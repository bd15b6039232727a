/** What the cluster remembers of each voter, stored as one named record (`member/membership/receipts.ts`). */
import { Type } from "@sinclair/typebox";
import { receiptsLevel } from "../base/feature-level";
import { jsonCodec } from "./database/codecs";
import { declareRecords, transientFates } from "./database/kinds";

const ReceiptShape = Type.Object({
  memberId: Type.String({ pattern: "^[0-9a-f]{1,16}$" }),
  /** The newest committed entry that the member is known to have acknowledged. */
  index: Type.Integer({ minimum: 1 }),
  term: Type.Integer({ minimum: 1 }),
});

/** The name of the only record of `receiptsKind`. */
export const receiptsName = "voters";

export const receiptsKind = declareRecords({
  id: "receipts",
  codec: jsonCodec(Type.Array(ReceiptShape)),
  fromLevel: receiptsLevel,
  // A restored cluster may have the same member ids, but starts a new log.
  ...transientFates,
});
