/** Converts the form rows of the transaction builder into a Txn request and into shell commands. */
import { create } from "@bufbuild/protobuf";
import {
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type Compare,
  CompareSchema,
  type RequestOp,
  RequestOpSchema,
  type TxnRequest,
  TxnRequestSchema,
} from "../../../proto/gen/etcd/rpc_pb";
import { Problem } from "../../../api/http/problem";
import { type Command, shellQuoted } from "../../components/values";
import type { Form } from "../../form";
import { commands, confirmFlags, type Connection, ctl, curlTxn } from "./commands";
import { deleteOp, oneKey, prefixRange, putOp, type Range } from "../../../bulk/store";

export const parts = ["if", "success", "failure"] as const;
export type Part = (typeof parts)[number];
export const rowsMax = 16;
/** A "get" in the transaction builder returns at most this many keys. Further keys are only counted. */
const gotKeysMax = 10;

export const targets = {
  value: { text: "value", target: Target.VALUE, word: "value" },
  version: { text: "version", target: Target.VERSION, word: "version" },
  createRevision: { text: "create revision", target: Target.CREATE, word: "create" },
  modRevision: { text: "mod revision", target: Target.MOD, word: "mod" },
  lease: { text: "lease", target: Target.LEASE, word: "lease" },
} as const;
export type TargetName = keyof typeof targets;
export const signs: ReadonlyMap<string, Result> = new Map([
  ["=", Result.EQUAL],
  ["!=", Result.NOT_EQUAL],
  ["<", Result.LESS],
  [">", Result.GREATER],
]);
export const operations: readonly string[] = ["put", "get", "get prefix", "delete", "delete prefix"];

export const fieldNames = ["kind", "key", "sign", "value", "lease"] as const;
export type FieldName = (typeof fieldNames)[number];
/** One row of the form, unparsed. `kind` is the compare target or the operation. */
export type Row = Readonly<Record<FieldName, string>> & { readonly part: Part };

export function blankRow(part: Part): Row {
  return { part, kind: part === "if" ? "value" : "put", key: "", sign: "=", value: "", lease: "" };
}

export const isBlank = ({ key, value, lease }: Row): boolean => key + value + lease === "";
export const rowsIn = (rows: readonly Row[], part: Part): Row[] => rows.filter((row) => row.part === part);

export function rowsOf(form: Form): Row[] {
  const rows: Row[] = [];
  for (const part of parts) {
    for (let at = 0; at < rowsMax && form.text(`${part}-${at}-kind`) !== undefined; at++) {
      const text = (name: FieldName): string =>
        form.text(`${part}-${at}-${name}`)?.replaceAll("\r\n", "\n") ?? "";
      const row = {
        part,
        kind: text("kind"),
        key: text("key"),
        sign: text("sign"),
        value: text("value"),
        lease: text("lease").trim(),
      };
      const isKnown =
        part === "if"
          ? Object.hasOwn(targets, row.kind) && signs.has(row.sign)
          : operations.includes(row.kind);
      if (!isKnown) throw new Problem("bad-body", "The form contains an unknown condition or operation.");
      rows.push(part === "if" || row.kind === "put" ? row : { ...row, value: "", lease: "" });
    }
  }
  return rows;
}

/** Validates a single row. Returns the invalid field and its error message. */
export function slipOf({ part, kind, key, value, lease }: Row): readonly [FieldName, string] | undefined {
  const isId = (text: string): boolean => /^[0-7]?[\da-f]{1,15}$/i.test(text);
  const noId = "Enter a lease ID in hexadecimal.";
  if (key === "") return ["key", "Enter a key."];
  if (part !== "if") return lease === "" || isId(lease) ? undefined : ["lease", noId];
  if (kind === "lease") return isId(value.trim()) ? undefined : ["value", noId];
  return kind === "value" || /^\d{1,18}$/.test(value.replace(/\s/g, ""))
    ? undefined
    : ["value", "Enter a non-negative integer."];
}

const numberOf = ({ kind, value }: Row): bigint =>
  BigInt(`${kind === "lease" ? "0x" : ""}${value.replace(/\s/g, "")}`);
export const leaseOf = ({ lease }: Row): bigint => BigInt(`0x0${lease}`);
export const rangeOf = ({ kind, key }: Row): Range =>
  (kind.endsWith("prefix") ? prefixRange : oneKey)(Buffer.from(key));

export function compareOf(row: Row): Compare {
  const name = row.kind as TargetName;
  return create(CompareSchema, {
    key: Buffer.from(row.key),
    target: targets[name].target,
    result: signs.get(row.sign)!,
    targetUnion:
      name === "value" ? { case: name, value: Buffer.from(row.value) } : { case: name, value: numberOf(row) },
  });
}

export function getOf(row: Row): RequestOp {
  return create(RequestOpSchema, {
    request: { case: "requestRange", value: { ...rangeOf(row), limit: BigInt(gotKeysMax) } },
  });
}

function operationOf(row: Row): RequestOp {
  if (row.kind === "put") return putOp(Buffer.from(row.key), Buffer.from(row.value), false, leaseOf(row));
  return row.kind.startsWith("get") ? getOf(row) : deleteOp(rangeOf(row));
}

export function requestOf(rows: readonly Row[]): TxnRequest {
  return create(TxnRequestSchema, {
    compare: rowsIn(rows, "if").map(compareOf),
    success: rowsIn(rows, "success").map(operationOf),
    failure: rowsIn(rows, "failure").map(operationOf),
  });
}

function jsonOf(row: Row): object {
  const { part, kind, key, sign, value, lease } = row;
  if (part === "if") {
    const operand =
      kind === "value"
        ? { value }
        : kind === "lease"
          ? { lease: value.trim() }
          : { number: String(numberOf(row)) };
    return { key, target: kind, is: sign, ...operand };
  }
  const [verb = "", scope = "key"] = kind.split(" ");
  return { [verb]: verb === "put" ? { key, value, lease: lease || undefined } : { [scope]: key } };
}

/** Formats a row as an input line of `keelson ctl txn`. */
function lineOf(row: Row): string {
  const { part, kind, sign, value, lease } = row;
  const key = JSON.stringify(row.key);
  if (part === "if") {
    const operand = kind === "value" ? value : numberOf(row).toString(kind === "lease" ? 16 : 10);
    return `${targets[kind as TargetName].word}(${key}) ${sign} ${JSON.stringify(operand)}`;
  }
  if (kind === "put") return `put${lease && ` --lease=${lease}`} -- ${key} ${JSON.stringify(value)}`;
  return `${kind.slice(0, 3)}${kind.endsWith("prefix") ? " --prefix" : ""} -- ${key}`;
}

/** Returns the equivalent commands. `guards` lists the protected prefixes in which the transaction deletes a range. */
export function commandsOf(
  connection: Connection,
  rows: readonly Row[],
  guards: readonly string[],
): Command[] {
  const [compare, success, failure] = parts.map((part) => rowsIn(rows, part).map(jsonOf));
  const input = parts.flatMap((part) => [...rowsIn(rows, part).map(lineOf), ""]).map(shellQuoted);
  const txn = ctl(connection, `txn${confirmFlags(guards)}`);
  return commands(
    txn && { ...txn, text: `printf '%s\\n' ${input.join(" ")} |\n  ${txn.text}` },
    curlTxn(connection.origin, { compare, then: success, else: failure }, guards),
  );
}
