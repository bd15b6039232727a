/** The log entry in which a simulated leader records receipts. No other simulated command starts with its marker. */
import type { Entry, Receipts } from "../types";

const marker = "receipts ";

export function encodeReceipts(receipts: Receipts): Uint8Array {
  const rows = [...receipts].map(([id, { index, term }]) => [Number(id), index, term]);
  return Buffer.from(marker + JSON.stringify(rows));
}

/** Undefined for any other entry. */
export function receiptsIn({ kind, data }: Entry): Receipts | undefined {
  const text = kind === "command" ? Buffer.from(data).toString("latin1") : "";
  if (!text.startsWith(marker)) return undefined;
  const rows = JSON.parse(text.slice(marker.length)) as [id: number, index: number, term: number][];
  return new Map(rows.map(([id, index, term]) => [BigInt(id), { index, term }]));
}
