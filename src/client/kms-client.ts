/** A client of Kubernetes KMS v2 plugins. Calls are rare, so each has its own connection. */
import { create, fromBinary, type MessageInitShape, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { GrpcCode, StoreError } from "../base/errors";
import { KeyManagementService } from "../proto/gen/kubernetes/kms_pb";
import { type ConnectFailed, Connection } from "./grpc-connection";

type Methods = (typeof KeyManagementService)["method"];

const prefixBytes = 5;
/** Kubernetes allows 1 KiB each for a ciphertext and a key id, and 32 KiB of annotations. */
const responseBytesMax = 64 * 1024;

export class KmsClient {
  constructor(
    /** As in Kubernetes, a path that starts with "/@" names an abstract socket. */
    private readonly socketPath: string,
    /** The timeout of each call, including the time to connect. */
    private readonly timeoutMs: number,
  ) {}

  /** Rejects with a `StoreError` that has the plugin's status, or UNAVAILABLE if there is no valid response. */
  async call<Name extends keyof Methods>(
    name: Name,
    request: MessageInitShape<Methods[Name]["input"]>,
  ): Promise<MessageShape<Methods[Name]["output"]>> {
    const method = KeyManagementService.method[name];
    const message = toBinary(method.input, create<Methods[Name]["input"]>(method.input, request));
    const response = await this.#exchange(`/${KeyManagementService.typeName}/${method.name}`, message);
    try {
      if (response.readUInt32BE(1) !== response.length - prefixBytes) throw new Error("wrong length");
      return fromBinary<Methods[Name]["output"]>(method.output, response.subarray(prefixBytes));
    } catch {
      throw unavailable("the response is malformed");
    }
  }

  async #exchange(path: string, message: Uint8Array): Promise<Buffer> {
    const { timeoutMs } = this;
    const deadlineMs = performance.now() + timeoutMs;
    const target = { host: "localhost", port: 0, secure: false, path: this.socketPath.replace(/^\/@/, "\0") };
    const connection = await Connection.open(target, { timeoutMs }).catch((error: ConnectFailed) => {
      throw unavailable(`cannot connect: ${error.reason}`);
    });
    const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
    const expire = () => reject(unavailable(`no response within ${timeoutMs} ms`));
    const timer = setTimeout(expire, deadlineMs - performance.now());
    let response = Buffer.alloc(0);
    connection.call(
      path,
      message,
      {
        raw: true,
        message(bytes) {
          if (response.length + bytes.length <= responseBytesMax) response = Buffer.concat([response, bytes]);
          else reject(unavailable(`the response is larger than ${responseBytesMax} bytes`));
        },
        end(code, text) {
          if (code === GrpcCode.ok) resolve(response);
          else reject(new StoreError(code as GrpcCode, text));
        },
      },
      { "grpc-timeout": `${Math.ceil(timeoutMs)}m` },
    );
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
      connection.close();
    }
  }
}

function unavailable(text: string): StoreError {
  return new StoreError(GrpcCode.unavailable, text);
}
