/** Clients that download a snapshot slowly, or stop reading. */
import { createHash } from "node:crypto";
import type { Readable } from "node:stream";
import { connect } from "node:tls";
import { fromBinary } from "@bufbuild/protobuf";
import { Maintenance, SnapshotResponseSchema } from "../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../tools/cluster";
import { frame, GrpcClient, type Identity, methodPath } from "../../tools/grpc-client";
import { secureUrl } from "./members";

const digestBytes = 32;
const prefixBytes = 5;

export class SnapshotClient {
  receivedBytes = 0;
  /** `complete` if the file ends with its SHA-256, and `broken off` if the member has not sent all of it. */
  readonly outcome: Promise<"complete" | "broken off" | "damaged">;

  /** `fileOf` returns undefined for an incomplete response. With 0 bytes per second, only the first chunk is read. */
  private constructor(
    source: Readable,
    fileOf: (response: Buffer) => Buffer | undefined,
    readonly close: () => void,
    public bytesPerSecond: number,
  ) {
    source.on("error", () => {});
    this.outcome = this.#read(source).then((response) => {
      const file = fileOf(response);
      if (file === undefined) return "broken off";
      const digest = createHash("sha256").update(file.subarray(0, -digestBytes)).digest();
      return digest.equals(file.subarray(-digestBytes)) ? "complete" : "damaged";
    });
  }

  static grpc(member: ClusterMember, identity: Identity, bytesPerSecond: number): SnapshotClient {
    const client = new GrpcClient(secureUrl(member), identity);
    const stream = client.open(methodPath(Maintenance.method.snapshot));
    let status: unknown;
    stream.on("trailers", (trailers) => (status = trailers["grpc-status"])).end(frame(Buffer.of()));
    const fileOf = (response: Buffer) => (status === "0" ? blobsIn(response) : undefined);
    return new SnapshotClient(stream, fileOf, () => client.close(), bytesPerSecond);
  }

  /** It uses a socket, because `fetch` would read ahead. */
  static rest(
    member: ClusterMember,
    identity: Identity,
    bytesPerSecond: number,
    path: string,
  ): SnapshotClient {
    const socket = connect({ host: "127.0.0.1", port: member.clientPort, ...identity.tls });
    socket.write(
      `GET /api/v1${path} HTTP/1.1\r\nhost: 127.0.0.1:${member.clientPort}\r\nconnection: close\r\n\r\n`,
    );
    return new SnapshotClient(socket, bodyIn, () => void socket.destroy(), bytesPerSecond);
  }

  async #read(source: Readable): Promise<Buffer> {
    const chunks: Buffer[] = [];
    let owedBytes = 0;
    try {
      for await (const chunk of source as AsyncIterable<Buffer>) {
        chunks.push(chunk);
        this.receivedBytes += chunk.length;
        for (owedBytes += chunk.length; owedBytes > 0; owedBytes -= this.bytesPerSecond / 20)
          await Bun.sleep(50);
      }
    } catch {
      // The response shows that it is incomplete.
    }
    return Buffer.concat(chunks);
  }
}

function blobsIn(frames: Buffer): Buffer {
  const blobs: Uint8Array[] = [];
  for (let at = 0; at < frames.length;) {
    const end = at + prefixBytes + frames.readUInt32BE(at + 1);
    blobs.push(fromBinary(SnapshotResponseSchema, frames.subarray(at + prefixBytes, end)).blob);
    at = end;
  }
  return Buffer.concat(blobs);
}

function bodyIn(response: Buffer): Buffer | undefined {
  const bodyAt = response.indexOf("\r\n\r\n") + 4;
  const length = /^HTTP\/1.1 200 .*content-length: (\d+)/is.exec(response.toString("latin1", 0, bodyAt))?.[1];
  return response.length - bodyAt === Number(length) ? response.subarray(bodyAt) : undefined;
}
