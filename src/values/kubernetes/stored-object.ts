/** Reads the identity and the owners of a stored object. This is much cheaper than decoding all of it. */
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { attempt } from "../../base/attempt";
import { emptyBytes, toBinaryString } from "../../base/bytes";
import { isRecord } from "../field-diff";
import { decodeCbor } from "./cbor";
import { prefixOfDefinition, prefixOfNamespace, prefixOfObject } from "./key-paths";
import { cborStart } from "./object";

export const namespaceType = "Namespace";
export const definitionType = "CustomResourceDefinition.apiextensions.k8s.io";

export interface Owner {
  /** A binary string, like the last segment of the owner's key. */
  readonly name: string;
  readonly uid: string;
  readonly isController: boolean;
}

/** Of an encrypted object, only what its key shows is known. The other fields are empty. */
export interface StoredObject {
  /** The kind and its API group, such as "Service" or "Job.batch". */
  readonly type: string;
  /** The API server's `--etcd-prefix`, with a final slash. */
  readonly prefix: string;
  readonly namespace: string;
  readonly uid: string;
  readonly owners: readonly Owner[];
  /** Whether the object has a `deletionTimestamp`. */
  readonly isTerminating: boolean;
  readonly isEncrypted: boolean;
}

interface Metadata extends Pick<StoredObject, "namespace" | "uid" | "owners" | "isTerminating"> {
  readonly apiVersion: string;
  readonly kind: string;
  readonly name: string;
}

const protobufStart = "k8s\0";
const encryptedStart = "k8s:enc:";
/** Any client can store a fake object. This bounds the work for one message. */
const fieldsMax = 20_000;

/** Returns undefined unless an API server has stored `value` under `key`, which is a binary string. */
export function storedObjectOf(key: string, value: Uint8Array): StoredObject | undefined {
  const start = toBinaryString(value.subarray(0, encryptedStart.length));
  if (start === encryptedStart) return encryptedObjectOf(key);
  const metadata = attempt(() => {
    if (start.startsWith(protobufStart)) return protobufMetadata(value.subarray(protobufStart.length));
    if (start.startsWith(cborStart)) return decodedMetadata(decodeCbor(value));
    const bytes = bufferOf(value);
    const mayBeObject = start.startsWith('{"') && bytes.includes('"uid":"');
    return mayBeObject ? decodedMetadata(JSON.parse(bytes.toString())) : undefined;
  });
  if (metadata === undefined || metadata.uid === "" || metadata.kind === "") return undefined;
  const { apiVersion, kind, name, namespace, uid, owners, isTerminating } = metadata;
  const group = apiVersion.slice(0, Math.max(0, apiVersion.indexOf("/")));
  const prefix = prefixOfObject(key, { group, namespace, name });
  if (prefix === undefined) return undefined;
  const type = group === "" ? kind : `${kind}.${group}`;
  return { type, prefix, namespace, uid, owners, isTerminating, isEncrypted: false };
}

function encryptedObjectOf(key: string): StoredObject {
  const [ofNamespace, ofDefinition] = [prefixOfNamespace(key), prefixOfDefinition(key)];
  return {
    type: ofNamespace !== undefined ? namespaceType : ofDefinition !== undefined ? definitionType : "",
    prefix: ofNamespace ?? ofDefinition ?? "",
    namespace: "",
    uid: "",
    owners: [],
    isTerminating: false,
    isEncrypted: true,
  };
}

const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** The fields of one protobuf message, by number. A varint is kept only as whether it is non-zero. */
class Fields {
  readonly #values: (Uint8Array | boolean)[][] = [];

  /** Stops at the first field above `lastNumber`. Kubernetes writes fields in the order of their numbers. */
  constructor(message: Uint8Array, lastNumber: number) {
    const reader = new BinaryReader(message);
    for (let count = 0; reader.pos < reader.len && count < fieldsMax; count++) {
      const [number, wire] = reader.tag();
      if (number > lastNumber) return;
      if (wire !== WireType.LengthDelimited && wire !== WireType.Varint)
        throw new Error("unexpected wire type");
      (this.#values[number] ??= []).push(wire === WireType.Varint ? reader.bool() : reader.bytes());
    }
  }

  all(number: number): Uint8Array[] {
    return (this.#values[number] ?? []).filter((value) => typeof value !== "boolean");
  }

  bytes(number: number): Uint8Array {
    return this.all(number).at(-1) ?? emptyBytes;
  }

  text(number: number): string {
    return toBinaryString(this.bytes(number));
  }

  isTrue(number: number): boolean {
    return this.#values[number]?.at(-1) === true;
  }
}

/** The field numbers are those of `runtime.Unknown`, `TypeMeta`, `ObjectMeta` and `OwnerReference`. */
function protobufMetadata(message: Uint8Array): Metadata {
  const envelope = new Fields(message, 2);
  const typeMeta = new Fields(envelope.bytes(1), 2);
  const objectMeta = new Fields(new Fields(envelope.bytes(2), 1).bytes(1), 13);
  return {
    apiVersion: typeMeta.text(1),
    kind: typeMeta.text(2),
    name: objectMeta.text(1),
    namespace: objectMeta.text(3),
    uid: objectMeta.text(5),
    isTerminating: objectMeta.bytes(9).length > 0,
    owners: objectMeta.all(13).map((bytes) => {
      const reference = new Fields(bytes, 6);
      return { name: reference.text(3), uid: reference.text(4), isController: reference.isTrue(6) };
    }),
  };
}

function decodedMetadata(object: unknown): Metadata | undefined {
  if (!isRecord(object) || !isRecord(object["metadata"])) return undefined;
  const text = (value: unknown): string =>
    typeof value === "string" ? toBinaryString(Buffer.from(value)) : "";
  const { name, namespace, uid, deletionTimestamp, ownerReferences } = object["metadata"];
  return {
    apiVersion: text(object["apiVersion"]),
    kind: text(object["kind"]),
    name: text(name),
    namespace: text(namespace),
    uid: text(uid),
    isTerminating: text(deletionTimestamp) !== "",
    owners: (Array.isArray(ownerReferences) ? ownerReferences.filter(isRecord) : []).map((reference) => ({
      name: text(reference["name"]),
      uid: text(reference["uid"]),
      isController: reference["controller"] === true,
    })),
  };
}
