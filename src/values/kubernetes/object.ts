/** Objects of Kubernetes: built-in kinds are stored as protobuf, custom resources as JSON or CBOR. */
import { toBinaryString } from "../../base/bytes";
import { messageOf } from "../../base/errors";
import { isRecord, parsedBytesMax, parsedJson } from "../field-diff";
import { nestingMax, nestsTooDeeply } from "../nesting";

/** One entry of `managedFields`. */
export interface Manager {
  readonly name: string;
  readonly operation: string;
  /** When this manager last changed any of its fields. */
  readonly timeMs: number | undefined;
  /** The paths of the first fields. */
  readonly fields: readonly string[];
  readonly fieldCount: number;
}

interface KubernetesObject {
  /** The decoded object. `metadata.managedFields` is left out, as in kubectl's output. */
  readonly object: Readonly<Record<string, unknown>>;
  /** The entries of `managedFields`, the most recent first. */
  readonly managers: readonly Manager[];
}

/** Kubernetes starts every CBOR object with the tag for self-described CBOR. */
export const cborStart = "\xd9\xd9\xf7";
const managersMax = 50;
/** The limits for the field paths of all managers together, and for one path. */
const pathsMax = 2_000;
const pathCharactersMax = 500;

/** Detects a Kubernetes object. JSON is recognized only in the compact form that the API server writes. */
export function isKubernetes(value: Uint8Array): boolean {
  const start = toBinaryString(value.subarray(0, 16));
  if (/^k8s(?:\0|:enc:)/.test(start)) return true;
  const hasAll = (...texts: string[]): boolean => {
    const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
    return texts.every((text) => bytes.includes(text));
  };
  if (start.startsWith(cborStart)) return hasAll("apiVersion", "kind", "metadata");
  if (value.length > parsedBytesMax || !start.startsWith('{"')) return false;
  if (!hasAll('"apiVersion":"', '"kind":"', '"metadata":{')) return false;
  if (/^\{"(?:apiVersion|kind)":"/.test(start)) return true;
  // The fields of a custom resource are sorted, so others may come first. Parsing rules out an embedded object.
  const object = parsedJson(value);
  return isRecord(object) && ["apiVersion", "kind", "metadata"].every((name) => name in object);
}

/** Decodes a Kubernetes object, or returns a message that says why it cannot. */
export async function readObject(value: Uint8Array): Promise<KubernetesObject | string> {
  const start = toBinaryString(value.subarray(0, 8));
  if (start === "k8s:enc:")
    return "The object was encrypted by the Kubernetes API server. Use kubectl to view it.";
  let object: unknown;
  try {
    if (start.startsWith("k8s\0")) object = (await import("./protobuf")).decodeObject(value);
    else if (start.startsWith(cborStart)) object = (await import("./cbor")).decodeCbor(value);
    else object = parsedJson(value);
  } catch (error) {
    return `Cannot decode the Kubernetes object: ${messageOf(error)}.`;
  }
  if (!isRecord(object) || typeof object["kind"] !== "string")
    return "The value is not a Kubernetes object, or it is a JSON value larger than 256 KiB.";
  if (nestsTooDeeply(object)) return `The object is nested more than ${nestingMax} levels deep.`;
  if (!isRecord(object["metadata"])) return { object, managers: [] };
  const { managedFields, ...metadata } = object["metadata"];
  const entries = Array.isArray(managedFields) ? managedFields.filter(isRecord).slice(0, managersMax) : [];
  return {
    object: { ...object, metadata },
    managers: entries
      .map((entry) => managerOf(entry, pathsMax / entries.length))
      .sort((a, b) => (b.timeMs ?? 0) - (a.timeMs ?? 0)),
  };
}

function managerOf(entry: Readonly<Record<string, unknown>>, fieldsMax: number): Manager {
  const text = (name: string): string => (typeof entry[name] === "string" ? entry[name] : "");
  const fields = pathsOf(entry["fieldsV1"], "");
  return {
    name: text("manager"),
    operation: `${text("operation")} ${text("subresource")}`.trim(),
    timeMs: Date.parse(text("time")) || undefined,
    fields: fields.slice(0, fieldsMax),
    fieldCount: fields.length,
  };
}

/**
 * Lists the field paths in a Kubernetes FieldsV1 set. There, the prefix "f:" marks a field name. A list item is
 * identified by its keys ("k:"), its value ("v:") or its index ("i:").
 */
function pathsOf(set: unknown, path: string): string[] {
  const children =
    isRecord(set) && path.length < pathCharactersMax
      ? Object.entries(set).filter(([name]) => name !== ".")
      : [];
  if (children.length === 0) return path === "" ? [] : [path];
  return children.flatMap(([name, child]) => {
    const step = name.startsWith("f:")
      ? `${path === "" ? "" : "."}${name.slice(2)}`
      : `[${name.slice(2).replaceAll('":', "=").replace(/[{}"]/g, "")}]`;
    return pathsOf(child, path + step);
  });
}
