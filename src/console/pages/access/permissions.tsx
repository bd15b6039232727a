/** @jsxImportSource #console */
/** Formats a role's permissions as text. Also provides the form fields for choosing a key range. */
import { compareBytes, emptyBytes, prefixRangeEnd } from "../../../base/bytes";
import { Permission_Type as Type } from "../../../proto/gen/etcd/auth_pb";
import { type Keys, scopeOf } from "../../../service/auth/permission-scope";
import type { Grant } from "../../../service/auth/rights";
import { SelectField, TextField } from "../../components/form";
import { Table } from "../../components/table";
import type { Html } from "../../html";
import type { Query } from "../../query";
import { plainLine } from "../../../values/visible";
import { Names, roleHref, type FieldMessages } from "./parts";

/** The permission types. `value` is the name that `keelson ctl` uses. */
export const accesses = [
  { value: "read", text: "read", type: Type.READ },
  { value: "write", text: "write", type: Type.WRITE },
  { value: "readwrite", text: "read and write", type: Type.READWRITE },
] as const;

/** The label of a permission type. The API also accepts unknown enum values, which permit nothing. */
export function accessWords(type: Type): string {
  return accesses.find((access) => access.type === type)?.text ?? "none";
}

const scopes = [
  { value: "prefix", text: "Prefix" },
  { value: "key", text: "Single key" },
  { value: "range", text: "Range" },
  { value: "all", text: "All keys" },
] as const;

const zero = Uint8Array.of(0);

/** The flag and the last arguments with which `keelson ctl` specifies these keys. */
export function keysArguments(keys: Keys): { readonly flag: string; readonly bounds: readonly Uint8Array[] } {
  const scope = scopeOf(keys);
  return {
    flag: { key: "", range: "", all: " --prefix", prefix: " --prefix", from: " --from-key" }[scope],
    bounds: scope === "range" ? [keys.key, keys.rangeEnd] : [scope === "all" ? emptyBytes : keys.key],
  };
}

function wordsOf(keys: Keys): readonly (string | Uint8Array)[] {
  const { key, rangeEnd } = keys;
  return {
    key: [key],
    all: ["all keys"],
    prefix: ["keys with prefix ", key],
    from: ["keys from ", key, " onward"],
    range: ["keys from ", key, " to ", rangeEnd, " (exclusive)"],
  }[scopeOf(keys)];
}

export function keysText(keys: Keys): string {
  return wordsOf(keys)
    .map((word) => (typeof word === "string" ? word : plainLine(word)))
    .join("");
}

export function KeysWords({ of }: { readonly of: Keys }): Html {
  return (
    <span>
      {wordsOf(of).map((word) => (typeof word === "string" ? word : <code>{plainLine(word)}</code>))}
    </span>
  );
}

/** Submitted field values, from a posted form or from the URL's query. */
type Given = Pick<Query, "text" | "bytes">;

export function KeysFields({
  given,
  problems = {},
  scope,
}: {
  readonly given: Given | undefined;
  readonly problems?: FieldMessages;
  readonly scope: string;
}): Html {
  return (
    <>
      <SelectField label="Scope" name="scope" value={given?.text("scope") ?? scope} options={scopes} />
      <TextField label="Key" name="key" mono value={given?.text("key")} problem={problems["key"]} />
      <TextField
        label="Range end"
        name="end"
        mono
        width={20}
        placeholder="No upper bound"
        value={given?.text("end")}
        problem={problems["end"]}
      />
    </>
  );
}

/** Parses the submitted values of {@link KeysFields} into a key range. `keys` is absent if they are invalid. */
export function keysOf(given: Given): {
  readonly keys?: Keys;
  readonly problems: Readonly<Record<string, string>>;
} {
  const [key = emptyBytes, end = emptyBytes] = [given.bytes("key"), given.bytes("end")];
  const scope = given.text("scope");
  if (scope === "all") return { problems: {}, keys: { key: zero, rangeEnd: zero } };
  if (key.length === 0) return { problems: { key: "Enter a key, or set the scope to All keys." } };
  if (scope !== "range")
    return { problems: {}, keys: { key, rangeEnd: scope === "prefix" ? prefixRangeEnd(key) : emptyBytes } };
  if (end.length > 0 && compareBytes(key, end) >= 0)
    return { problems: { end: "The range end must sort after the key." } };
  return { problems: {}, keys: { key, rangeEnd: end.length === 0 ? zero : end } };
}

export function GrantsTable({ grants }: { readonly grants: readonly Grant[] }): Html {
  return (
    <Table
      caption="Permissions by role"
      class="access-table"
      rows={grants}
      empty="No permissions."
      columns={[
        { head: "Keys", names: true, cell: ({ permission }) => <KeysWords of={permission} /> },
        { head: "Access", cell: ({ permission }) => accessWords(permission.permType) },
        { head: "Role", cell: ({ role }) => <Names of={[role]} href={roleHref} /> },
      ]}
    />
  );
}
