/** Opens connections to the endpoints, and makes the calls that are not measured. */
import {
  create,
  type DescMessage,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";

import { grpcCodeNames } from "../../base/errors";
import { KV } from "../../proto/gen/etcd/rpc_pb";
import type { Target } from "../../client/connect";
import { Connection } from "../../client/grpc-connection";

const callError = (code: number, text: string): Error => new Error(`${codeName(code)}: ${text}`);

/** The name of a gRPC status code. */
export function codeName(code: number): string {
  return grpcCodeNames[code] ?? `code ${code}`;
}

/** Opens `count` connections, distributed over the targets. If one fails, all are closed. */
export async function openConnections(targets: readonly Target[], count: number): Promise<Connection[]> {
  const opening = Array.from({ length: count }, (_, i) => Connection.open(targets[i % targets.length]!));
  try {
    return await Promise.all(opening);
  } catch (error) {
    for (const connection of opening)
      void connection.then(
        (one) => one.close(),
        () => {},
      );
    throw error;
  }
}

/** Makes one unary call: encodes the request and decodes the response. Rejects after a gRPC error. */
export function callOnce<Input extends DescMessage, Output extends DescMessage>(
  connection: Connection,
  { parent, name, input, output }: DescMethodUnary<Input, Output>,
  request: MessageInitShape<Input>,
): Promise<MessageShape<Output>> {
  return new Promise((resolve, reject) => {
    let answer: MessageShape<Output> | undefined;
    connection.call(`/${parent.typeName}/${name}`, toBinary(input, create(input, request)), {
      message: (bytes) => {
        answer = fromBinary(output, bytes);
      },
      end: (code, text) => {
        if (code !== 0) reject(callError(code, text));
        else if (answer === undefined) reject(callError(13, "the server sent a status without a response"));
        else resolve(answer);
      },
    });
  });
}

/** Reads the current revision of the store with a linearizable read. */
export async function storeRevision(connection: Connection): Promise<bigint> {
  const request = { key: Buffer.from("\0keelson-bench"), countOnly: true };
  const answer = await callOnce(connection, KV.method.range, request);
  if (answer.header === undefined) throw callError(13, "the response has no header");
  return answer.header.revision;
}
