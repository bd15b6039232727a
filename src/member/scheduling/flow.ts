/** Identifies the flow of a request: its caller, its key prefix and its kind. */
import { emptyBytes } from "../../base/bytes";
import type { Trace } from "../../base/trace";
import { hostOf } from "../requests/client-address";

export const flowKinds = ["read", "list", "write", "watch"] as const;
export type FlowKind = (typeof flowKinds)[number];

/** What the scheduler needs to know about a call. Services pass the request's `Call` object. */
export interface Requester {
  readonly caller: { readonly user: string; readonly kind?: string };
  readonly remote?: string | undefined;
  readonly trace?: Trace | undefined;
  readonly canceled?: boolean;
}

export interface Flow {
  /** The user or certificate name. Empty for an anonymous caller. */
  readonly user: string;
  /** The client's address without the port. Empty if there is a `user`. */
  readonly client: string;
  /** The first two levels of the key as a binary string, such as "/registry/pods/". */
  readonly prefix: string;
  readonly kind: FlowKind;
  /** Costs are divided by this. */
  readonly weight: number;
}

/** Only this many bytes of a key are searched for level separators. */
const prefixBytesMax = 128;
const slash = 0x2f;
const colon = 0x3a;

/** The length of the first two levels of a key. A level ends with "/" or ":", unless that is the key's first byte. */
export function prefixLength(key: Uint8Array): number {
  const end = Math.min(key.length, prefixBytesMax);
  let length = 0;
  for (let at = 1, levels = 2; at < end && levels > 0; at++) {
    if (key[at] !== slash && key[at] !== colon) continue;
    length = at + 1;
    levels--;
  }
  return length;
}

/** The first level of a flow's prefix. */
export function firstLevelOf({ prefix }: Flow): string {
  for (let at = 1; at < prefix.length; at++) {
    const code = prefix.charCodeAt(at);
    if (code === slash || code === colon) return prefix.slice(0, at + 1);
  }
  return "";
}

export function flowOf(
  kind: FlowKind,
  { caller: { user }, remote }: Requester,
  key: Uint8Array = emptyBytes,
  weight = 1,
): Flow {
  return {
    user,
    client: user === "" ? hostOf(remote ?? "") : "",
    prefix: Buffer.prototype.latin1Slice.call(key, 0, prefixLength(key)),
    kind,
    weight,
  };
}
