/** Calls to servers whose connections are closed when a phase is aborted. */
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { Connection } from "../../../src/client/grpc-connection";
import { callOnce, openConnections } from "../../../src/command/bench/client";
import type { Server } from "../../tools/server";
import { targetOf } from "../load";

/** Runs `count` clients at once, distributed over the servers. The first failure ends all of them. */
export async function withClients<Result>(
  servers: readonly Server[],
  count: number,
  signal: AbortSignal,
  client: (connection: Connection, position: number) => Promise<Result>,
): Promise<Result[]> {
  const connections = await openConnections(servers.map(targetOf), count);
  const close = () => connections.forEach((connection) => connection.close());
  signal.addEventListener("abort", close);
  try {
    signal.throwIfAborted();
    return await Promise.all(connections.map(client));
  } catch (error) {
    throw signal.aborted ? signal.reason : error;
  } finally {
    signal.removeEventListener("abort", close);
    close();
  }
}

/** Makes one call on a new connection. */
export async function call<Input extends DescMessage, Output extends DescMessage>(
  server: Server,
  signal: AbortSignal,
  method: DescMethodUnary<Input, Output>,
  request: MessageInitShape<Input>,
): Promise<MessageShape<Output>> {
  return (await withClients([server], 1, signal, (connection) => callOnce(connection, method, request)))[0]!;
}

/** Makes a call with an encoded request. The bytes that `read` gets are valid only until it returns. */
export function callRaw(
  connection: Connection,
  path: string,
  request: Uint8Array,
  read: (response: Uint8Array) => void,
): Promise<void> {
  return new Promise((resolve, reject) =>
    connection.call(path, request, {
      message: read,
      end: (code, text) => (code === 0 ? resolve() : reject(new Error(`${path}: code ${code}, ${text}`))),
    }),
  );
}

export function expectEqual(what: string, found: number, expected: number): void {
  if (found !== expected) throw new Error(`${what}: found ${found}, expected ${expected}`);
}
