/**
 * Formats requests for log lines as etcd does: protobuf's text format on one line, with each value replaced by its
 * size. Do not use this for messages that contain passwords or tokens.
 */
import type { DescField, DescMessage, Message } from "@bufbuild/protobuf";
import { reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import {
  PutRequestSchema,
  type RequestOp,
  RequestOpSchema,
  type TxnRequest,
  TxnRequestSchema,
  CompareSchema,
} from "./gen/etcd/rpc_pb";

/** Limits of a log line: bytes shown of one key, and characters of the whole text. */
const keyBytesMax = 512;
const textMax = 4_096;

export function loggable(schema: DescMessage, message: Message): string {
  const text =
    schema === TxnRequestSchema ? txnText(message as TxnRequest, textMax) : fieldsText(schema, message);
  return text.length > textMax ? `${text.slice(0, textMax)}…` : text;
}

/** Formats a transaction as etcd does. etcd's spacing here differs from protobuf's text format. */
function txnText({ compare, success, failure }: TxnRequest, lengthMax: number): string {
  let text = "";
  const add = <Item>(
    name: string,
    items: readonly Item[],
    textOf: (item: Item, left: number) => string,
  ): void => {
    text += `${name}:<`;
    // Stop where the line will be truncated. Nested transactions can have 100,000 operations.
    for (let at = 0; at < items.length && text.length <= lengthMax; at++)
      text += (at > 0 ? " " : "") + textOf(items[at]!, lengthMax - text.length);
    text += ">";
  };
  add("compare", compare, (one) => fieldsText(CompareSchema, one));
  add(" success", success, opText);
  add(" failure", failure, opText);
  return text;
}

function opText(op: RequestOp, lengthMax: number): string {
  const { case: kind, value } = op.request;
  if (kind === "requestPut") return `request_put:<${fieldsText(PutRequestSchema, value)}>`;
  if (kind === "requestTxn") return `request_txn:<${txnText(value, lengthMax)}>`;
  return fieldsText(RequestOpSchema, op);
}

function fieldsText(schema: DescMessage, message: Message): string {
  return messageText(reflect(schema, message));
}

function messageText(message: ReflectMessage): string {
  let text = "";
  for (const field of message.fields) {
    if (!message.isSet(field)) continue;
    if (field.fieldKind === "list") {
      for (const item of message.get(field)) text += fieldText(field, item);
    } else text += fieldText(field, message.get(field));
  }
  return text;
}

function fieldText(field: DescField, value: unknown): string {
  if (value instanceof Uint8Array) {
    return field.name === "value" ? `value_size:${value.length} ` : `${field.name}:${quoted(value)} `;
  }
  if (typeof value === "object" && value !== null)
    return `${field.name}:<${messageText(value as ReflectMessage)}> `;
  const names = field.enum?.value;
  const shown = names === undefined ? String(value) : (names[value as number]?.name ?? String(value));
  return `${field.name}:${typeof value === "string" ? quoted(Buffer.from(value)) : shown} `;
}

const escapes: Readonly<Record<number, string>> = {
  0x0a: "\\n",
  0x0d: "\\r",
  0x09: "\\t",
  0x22: '\\"',
  0x5c: "\\\\",
};

function quoted(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes.subarray(0, keyBytesMax)) {
    text +=
      escapes[byte] ??
      (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\${byte.toString(8).padStart(3, "0")}`);
  }
  return `"${text}${bytes.length > keyBytesMax ? "…" : ""}"`;
}
