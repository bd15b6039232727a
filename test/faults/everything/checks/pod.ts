/** A client with an identity provider's short-lived tokens. The provider rotates its keys, and is down at times. */
import type { SeededRng } from "../../../../src/base/rng";
import { KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { Calendar } from "../../../tools/calendar";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import { newSigningKey } from "../../../tools/issuer";
import { utf8 } from "../../workloads";
import { markedValue, pick } from "../draw";
import { type Epoch, podPrefix } from "../epoch";
import type { Journal } from "../journal";
import type { Members } from "../members";
import { Provider } from "../outside/provider";
import type { Trouble } from "../outside/trouble";
import type { Anonymous } from "./anonymous";

const podKey = `${podPrefix}state`;

export class Pod {
  readonly #provider: Provider;
  #isProviderSteady = false;

  constructor(
    private readonly journal: Journal,
    private readonly members: Members,
    private readonly anonymous: Pick<Anonymous, "whileEnabled">,
    private readonly calendar: Calendar,
    trouble: Trouble,
    private readonly rng: SeededRng,
  ) {
    this.#provider = new Provider(trouble);
  }

  /** The entry for the setup. */
  get issuer() {
    const rules = [{ subject: "alice", user: "pod" }];
    return { name: "cluster", url: this.#provider.url, audience: "keelson", clientId: "keelson", rules };
  }

  /** It has the ID of the current key, but another signature. */
  forgedToken(): string {
    const provider = this.#provider;
    return provider.token(
      { exp: this.calendar.nowMs() / 1_000 + 10 },
      newSigningKey(provider.mock.keys.at(-1)!.kid),
    );
  }

  /** Gives each member a reason to ask the provider for its keys. */
  async useNewKey(): Promise<void> {
    this.#provider.rotateKey();
    const token = this.#provider.token({ exp: this.calendar.nowMs() / 1_000 + 10 });
    await Promise.all(this.members.serving.map((member) => putWithToken(member, token)));
  }

  async run(epoch: Epoch): Promise<void> {
    const { rng, journal } = this;
    const provider = this.#provider;
    for (; !epoch.isStopped; await Bun.sleep(700)) {
      const member = pick(rng, this.members.serving);
      if (!member.running || this.#isProviderSteady) continue;
      if (rng.below(8) === 0) provider.rotateKey();
      provider.mock.state = pick(rng, ["up", "up", "up", "down", "hanging"] as const);
      const exp = this.calendar.nowMs() / 1_000 + 10;
      const valid = provider.token({ exp });
      if (await putWithToken(member, valid)) journal.count("writes with a provider's token");
      const [name, token, key] = pick(rng, [
        ["an expired token", provider.token({ exp: this.calendar.earliestMs() / 1_000 - 1 }), podKey],
        ["a forged token", this.forgedToken(), podKey],
        ["another audience", provider.token({ exp, aud: "other" }), podKey],
        ["a subject without a rule", provider.token({ exp, sub: "bob" }), podKey],
        ["a key outside the user's prefix", valid, "anonymous"],
      ] as const);
      await this.anonymous.whileEnabled(async () =>
        journal.check(
          "provider tokens",
          (await putWithToken(member, token, key)) ? [`${member.name} accepted ${name}`] : [],
        ),
      );
    }
  }

  /** After all faults, every member must still know the issuer. */
  async checkAccepted(): Promise<void> {
    this.#isProviderSteady = true;
    this.#provider.mock.resume();
    for (const member of this.members.serving)
      await this.journal.until(`${member.name} accepts a provider's token`, () =>
        putWithToken(member, this.#provider.token({ exp: this.calendar.nowMs() / 1_000 + 60 })),
      );
  }

  close(): void {
    this.#provider.close();
  }
}

export async function putWithToken(member: ClusterMember, token: string, key = podKey): Promise<boolean> {
  const client = new GrpcClient(member.clientUrl);
  const request = { key: utf8(key), value: utf8(markedValue(key, 100)) };
  const reply = await client
    .unary(KV.method.put, request, { timeoutMs: 8_000, metadata: { token } })
    .catch(() => undefined);
  client.close();
  return reply?.ok === true;
}
