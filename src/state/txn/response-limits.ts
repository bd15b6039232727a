/** Decides how much of a write's response is built, and which limits apply before the write. */
import { responseLimitsLevel } from "../../base/feature-level";
import {
  storedResponseBytesMax,
  storedResultsBytesMax,
  txnResponseBytesMax,
  txnScanBytesMax,
} from "../../base/limits";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { ResponseRecords } from "./response-records";
import type { TxnLimits } from "./txn-cost";

export const txnLimits: TxnLimits = { responseBytes: txnResponseBytesMax, scanBytes: txnScanBytesMax };
const idempotentTxnLimits: TxnLimits = { ...txnLimits, responseBytes: storedResponseBytesMax };

/** Undefined for a command of an older feature level, which must keep its original effect. */
export function limitsOf({ version, idempotencyKey }: Command): TxnLimits | undefined {
  if (version < responseLimitsLevel) return undefined;
  return idempotencyKey.length > 0 ? idempotentTxnLimits : txnLimits;
}

/** The limits of a member that builds responses of up to `builtBytesMax`. Never use them to apply a command. */
export function ownLimitsOf(builtBytesMax: number): TxnLimits {
  if (builtBytesMax >= txnResponseBytesMax) return txnLimits;
  return { ...txnLimits, responseBytes: builtBytesMax, tooLarge: "responseExceedsMemory" };
}

/** `builtBytesMax` is 0 unless a client waits for the response on this member. All members store an idempotent result. */
export function recordsFor({ idempotencyKey }: Command, builtBytesMax: number): ResponseRecords {
  if (idempotencyKey.length > 0) return new ResponseRecords(txnResponseBytesMax, storedResultsBytesMax);
  return new ResponseRecords(Math.min(builtBytesMax, txnResponseBytesMax));
}
