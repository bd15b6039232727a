/** @jsxImportSource #console */
/** A value that is being edited, and the fields that carry it from the editor to the review and the save. */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { hex16 } from "../../../base/ids";
import { Problem } from "../../../api/http/problem";
import { base64UrlDecode } from "../../../api/http/raw-target";
import { getKey } from "../../../bulk/store";
import { Hidden } from "../../components/form";
import type { Html } from "../../html";
import type { PostRequest } from "../../page";
import { fieldProblem } from "../../refusal";
import { lineEndsOf, valueOfText } from "../../values/edited-text";
import { leaseIdOf, ttlOf } from "./lease-input";
import { base64Url, formBytes, keyTooLong, linkedBytesMax } from "./list-url";

/** `bodyBytesMax` is enough for a 1 MiB value in base64, or as text in which every byte is escaped. */
export const postsDraft = {
  section: "keys",
  permission: "write",
  memory: "large",
  bodyBytesMax: 8 * 1024 * 1024,
} as const;

export interface Draft {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The mod revision that the write replaces. 0 if the key must not exist. */
  readonly base: bigint;
  /** The mod revision when editing began. It differs from `base` once the user has been shown a conflict. */
  readonly started: bigint;
  readonly keepLease: boolean;
  /** The existing lease to attach the key to. */
  readonly lease: bigint | undefined;
  /** The TTL of a new lease for the key, in seconds. */
  readonly ttl: number | undefined;
  readonly hasRollback: boolean;
  /** The earlier version, if the form restores one. */
  readonly old: KeyValue | undefined;
}

/** Reads the draft from a form. A restore posts the old value's revision, since the value may be too large to post. */
export async function draftOf(request: PostRequest): Promise<Draft> {
  const { form } = request;
  const key = formBytes(form, "k") ?? form.bytes("key");
  if (key === undefined || key.length === 0) throw fieldProblem("key", "The key must not be empty.");
  if (key.length > linkedBytesMax) throw keyTooLong();
  const [base = "0", started = base, rev] = [form.text("base"), form.text("started"), form.text("rev")];
  if (![base, started, rev ?? "0"].every((text) => /^\d{1,18}$/.test(text)))
    throw new Problem("bad-body", "The form does not specify a valid revision.");
  const old = rev === undefined ? undefined : (await getKey(request, key, Number(rev))).kv;
  const value = rev === undefined ? await valueOf(request, key) : old?.value;
  if (value === undefined) throw new Problem("bad-body", "The form does not contain a value.");
  const hasRollback = form.has("way-back");
  return { key, value, old, base: BigInt(base), started: BigInt(started), hasRollback, ...expiryOf(request) };
}

/** If no file was chosen, browsers still send the file field, with an empty file name. */
export const hasUpload = ({ form }: PostRequest): boolean => Boolean(form.file("file")?.name);

/** A binary value has no text area. Unless a file is uploaded, the value is kept and only the lease changes. */
async function valueOf(request: PostRequest, key: Uint8Array): Promise<Uint8Array | undefined> {
  const { form } = request;
  const [coded, text] = [form.text("value64"), form.bytes("value")];
  if (coded !== undefined) return base64UrlDecode(coded);
  if (hasUpload(request)) return form.file("file")!.bytes;
  if (text !== undefined) return valueOfText(text, lineEndsOf(form.text("line-ends")));
  return (await getKey(request, key)).kv?.value;
}

function expiryOf({ form }: PostRequest): Pick<Draft, "keepLease" | "lease" | "ttl"> {
  const [lease, ttl] = [form.text("lease")?.trim(), form.text("ttl")?.trim()];
  if (lease && ttl) throw fieldProblem("ttl", "Enter either a TTL or a lease, not both.");
  return {
    keepLease: form.has("keep-lease") && !lease && !ttl,
    lease: lease ? leaseIdOf(lease) : undefined,
    ttl: ttl ? ttlOf(ttl) : undefined,
  };
}

export function keepsLease(draft: Draft, kv: KeyValue | undefined): boolean {
  return draft.base !== 0n && kv !== undefined && kv.lease !== 0n && draft.keepLease;
}

/** Whether the write would change nothing. */
export function isSame(draft: Draft, kv: KeyValue | undefined): boolean {
  if (kv === undefined || !Buffer.from(kv.value).equals(draft.value) || draft.ttl !== undefined) return false;
  return draft.keepLease || kv.lease === (draft.lease ?? 0n);
}

/** Hidden fields that contain the draft, except for the automatic rollback option. */
export function DraftFields({ draft }: { readonly draft: Draft }): Html {
  const { key, value, base, started, lease, ttl } = draft;
  return (
    <>
      <Hidden
        fields={{
          k64: base64Url(key),
          value64: base64Url(value),
          base,
          started,
          lease: lease && hex16(lease),
          ttl,
        }}
      />
      {draft.keepLease && <input type="hidden" name="keep-lease" value="on" />}
    </>
  );
}
