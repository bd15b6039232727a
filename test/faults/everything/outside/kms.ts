/** The faults of a KMS, in front of its plugin. */
import { once } from "node:events";
import { join } from "node:path";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { GrpcCode, messageOf, StoreError } from "../../../../src/base/errors";
import { KmsClient } from "../../../../src/client/kms-client";
import { KeyManagementService } from "../../../../src/proto/gen/kubernetes/kms_pb";
import { frame } from "../../../tools/grpc-client";
import { KmsPlugin } from "../../../tools/kms";
import { scratchDir } from "../../../tools/server";
import { GrpcFront, grpcReply, prefixBytes, type Question, type Reply } from "./front";
import { marker } from "./marker";
import { type Passage, type Trouble, Versions } from "./trouble";

const failures = [GrpcCode.unavailable, GrpcCode.unknown].map((code) =>
  grpcReply(code, `the vault at ${marker("KmsError")} does not respond`),
);

export class Kms {
  /** The last key encrypts. Every plugin calls its first key "1", as Vault's plugin does. */
  keyIds: readonly string[] = ["1"];
  /** The plugin then runs, but reports that it is unhealthy. */
  isSealed = false;
  readonly #versions = new Versions(this.keyIds);
  readonly #socketPath = join(scratchDir("kms"), `${marker("KmsSocket")}.sock`);
  readonly #plugin: KmsPlugin;
  readonly #front: GrpcFront;

  constructor(trouble: Trouble, secret: string) {
    this.#plugin = new KmsPlugin(this.keyIds, "file", secret);
    this.#front = new GrpcFront(trouble, { failures, answer: this.#answer.bind(this) });
  }

  get endpoint(): string {
    return `unix://${this.#socketPath}`;
  }

  async start(): Promise<void> {
    await this.#plugin.start();
    await once(this.#front.server.listen(this.#socketPath), "listening");
  }

  setKeys(keyIds: readonly string[]): void {
    this.#versions.set((this.keyIds = keyIds));
  }

  async #answer({ target, body }: Question, passage: Passage): Promise<Reply> {
    const plugin = this.#plugin;
    plugin.set(
      this.#versions.seenBy(passage),
      this.isSealed ? `the vault ${marker("KmsHealth")} is sealed` : "",
    );
    const { localName, input, output } = KeyManagementService.methods.find(({ name }) =>
      target.endsWith(name),
    )!;
    const client = new KmsClient(plugin.endpoint.replace("unix://", ""), 10_000);
    try {
      const response = await client.call(
        localName as "status",
        fromBinary(input, body.subarray(prefixBytes)) as never,
      );
      return grpcReply(GrpcCode.ok, "", frame(toBinary(output, response)));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return grpcReply(error.code, `${marker("KmsError")}: ${messageOf(error)}`);
    }
  }

  async stop(): Promise<void> {
    this.#front.close();
    await this.#plugin.kill();
  }
}
