/** A client of Kubernetes KMS v2 plugins. Calls are rare, so each has its own connection. */
import { create, type MessageInitShape, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { KeyManagementService } from "../proto/gen/kubernetes/kms_pb";
import { type ConnectFailed, Connection } from "./grpc-connection";
import { callUnary, unavailable } from "./unary-call";

type Methods = (typeof KeyManagementService)["method"];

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
    const { timeoutMs } = this;
    const limits = { timeoutMs, startedAtMs: performance.now(), responseBytesMax };
    const target = { host: "localhost", port: 0, secure: false, path: this.socketPath.replace(/^\/@/, "\0") };
    const connection = await Connection.open(target, { timeoutMs }).catch((error: ConnectFailed) => {
      throw unavailable(`cannot connect: ${error.reason}`);
    });
    try {
      return await callUnary<Methods[Name]["output"]>(connection, method, message, limits);
    } finally {
      connection.close();
    }
  }
}
