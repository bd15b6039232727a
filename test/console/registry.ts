/** Keys and values shaped like those of a Kubernetes cluster. */
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { KV } from "../../src/proto/gen/etcd/rpc_pb";
import type { GrpcClient } from "../tools/grpc-client";

interface Message {
  readonly [field: number]: string | number | Message | Message[];
}

function encoded(message: Message): Uint8Array {
  const writer = new BinaryWriter();
  for (const field of Object.keys(message).map(Number)) {
    for (const value of [message[field]!].flat()) {
      if (typeof value === "number") writer.tag(field, WireType.Varint).int64(value);
      else
        writer
          .tag(field, WireType.LengthDelimited)
          .bytes(typeof value === "string" ? Buffer.from(value) : encoded(value));
    }
  }
  return writer.finish();
}

const stored = (kind: string, body: Message): Buffer =>
  Buffer.concat([Buffer.from("k8s\0"), encoded({ 1: { 1: "v1", 2: kind }, 2: body })]);

export function pod(name: string, image: string): Buffer {
  const manager = (who: string, seconds: number, fields: object): Message => ({
    1: who,
    2: "Update",
    4: { 1: seconds },
    7: { 1: JSON.stringify(fields) },
  });
  const managers = [
    manager("kubectl-edit", 1_790_000_000, {
      "f:spec": { "f:containers": { 'k:{"name":"app"}': { ".": {}, "f:image": {} } } },
    }),
    manager("kubelet", 1_790_000_060, { "f:status": { "f:phase": {}, "f:podIP": {} } }),
  ];
  return stored("Pod", {
    1: { 1: name, 2: "", 3: "shop", 8: { 1: 1_790_000_000 }, 11: { 1: "app", 2: "web" }, 17: managers },
    2: { 2: { 1: "app", 2: image, 6: { 3: 8_080 } }, 10: "node-7" },
    3: { 1: "Running", 6: "10.2.0.17" },
  });
}

/** Of each hundred keys. */
const shares = { Pod: 30, Event: 28, ConfigMap: 15, Secret: 12, Service: 10, ServiceAccount: 5 };

/** Writes this many keys below /registry/, a multiple of 10,000. The pods take the most space. */
export async function fillRegistry(client: GrpcClient, count: number): Promise<void> {
  await Promise.all(
    Object.entries(shares).map(async ([kind, share]) => {
      const value = kind === "Pod" ? pod("web", "web:1.8") : stored(kind, { 1: { 1: "web", 3: "shop" } });
      for (let batch = 0; batch < (count * share) / 10_000; batch++) {
        const success = Array.from({ length: 100 }, (_, at) => ({
          request: {
            case: "requestPut" as const,
            value: {
              key: Buffer.from(`/registry/${kind.toLowerCase()}s/team-${batch % 20}/web-${batch * 100 + at}`),
              value,
            },
          },
        }));
        await client.call(KV.method.txn, { success }, { timeoutMs: 60_000 });
      }
    }),
  );
}
