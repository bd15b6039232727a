/** A tenant that keeps trying to exceed its quota, and the checks that it never does. */
import type { SeededRng } from "../../../../src/base/rng";
import { Auth, KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { ClusterMember } from "../../../tools/cluster";
import { GrpcClient } from "../../../tools/grpc-client";
import type { Server } from "../../../tools/server";
import { utf8 } from "../../workloads";
import { markedValue, pick } from "../draw";
import { type Epoch, tenantPrefix } from "../epoch";
import type { Journal } from "../journal";
import type { Members } from "../members";
import type { Secrets } from "../secrets";

export const tenantQuota = { bytes: 16_000, writeBytesPerSecond: 12_000 };
/** The operator writes this key while there is no quota. */
export const oversizedKey = `${tenantPrefix}oversized`;
const valueBytesMax = 3_000;
const keyCount = 12;

/** An acknowledged write. The member has charged it at some time in between. */
interface Charge {
  readonly sentMs: number;
  readonly acknowledgedMs: number;
  readonly bytes: number;
}

/** The tenant's requests to one member. Each resolves with whether it succeeded. */
class Session {
  readonly charges: Charge[] = [];
  rejections = 0;
  readonly #client: GrpcClient;
  /** A slow cluster is far from the rate limit, so there is no point in sending more after this time. */
  readonly #endMs = performance.now() + 3_000;
  #token: string | undefined;

  constructor(
    readonly member: ClusterMember,
    readonly rng: SeededRng,
  ) {
    this.#client = new GrpcClient(member.clientUrl);
  }

  /** While authentication is disabled, the tenant continues without a token. */
  async logIn(password: string): Promise<void> {
    const reply = await this.#client.unary(
      Auth.method.authenticate,
      { name: "tenant", password },
      { timeoutMs: 8_000 },
    );
    if (reply.ok) this.#token = reply.message.token;
  }

  get #options() {
    return { timeoutMs: 8_000, metadata: this.#token === undefined ? {} : { token: this.#token } };
  }

  anyKey(): string {
    return `${tenantPrefix}${this.rng.below(keyCount)}`;
  }

  async charged(bytes: number, send: () => Promise<boolean>): Promise<boolean> {
    const sentMs = performance.now();
    if (sentMs > this.#endMs) return false;
    const succeeded = await send().catch(() => false);
    if (succeeded) this.charges.push({ sentMs, acknowledgedMs: performance.now(), bytes });
    return succeeded;
  }

  #isOk(reply: { ok: true } | { ok: false; text: string }): boolean {
    if (!reply.ok && reply.text.includes("quota exceeded")) this.rejections++;
    return reply.ok;
  }

  put(key: string, bytes: number): Promise<boolean> {
    const request = { key: utf8(key), value: utf8(markedValue(key, bytes)) };
    return this.charged(bytes, async () =>
      this.#isOk(await this.#client.unary(KV.method.put, request, this.#options)),
    );
  }

  /** The put is in the failure branch, and the unused branch has a delete, which is never limited. */
  putInTxn(key: string, bytes: number): Promise<boolean> {
    const request = {
      compare: [{ key: utf8(`${tenantPrefix}absent`), targetUnion: { case: "version" as const, value: 1n } }],
      success: [{ request: { case: "requestDeleteRange" as const, value: { key: utf8(key) } } }],
      failure: [
        {
          request: {
            case: "requestPut" as const,
            value: { key: utf8(key), value: utf8(markedValue(key, bytes)) },
          },
        },
      ],
    };
    return this.charged(bytes, async () =>
      this.#isOk(await this.#client.unary(KV.method.txn, request, this.#options)),
    );
  }

  async delete(key: string): Promise<void> {
    await this.#client.unary(KV.method.deleteRange, { key: utf8(key) }, this.#options);
  }

  async #post(path: string, body?: object): Promise<string | undefined> {
    const response = await fetch(`${this.member.clientUrl}/api/v1${path}`, {
      method: "POST",
      headers: {
        ...(this.#token !== undefined && { authorization: `Bearer ${this.#token}` }),
        ...(body && { "content-type": "application/json" }),
      },
      body: body === undefined ? null : JSON.stringify(body),
      signal: AbortSignal.timeout(8_000),
    });
    if (response.status === 429) this.rejections++;
    const { revision } = (await response.json()) as { revision?: string };
    return response.ok ? revision : undefined;
  }

  /** Replaces the value with one byte, with a rollback whose timer outlasts the seed. Returns the rollback's ID. */
  shrink(key: string): Promise<string | undefined> {
    return this.#post("/rollbacks", { key, value: "x", seconds: 3_600 });
  }

  async rollBack(revision: string): Promise<boolean> {
    return (await this.#post(`/rollbacks/${revision}/roll-back`)) !== undefined;
  }

  close(): void {
    this.#client.close();
  }
}

const attempts: Record<string, (session: Session) => Promise<void>> = {
  async "pipelined writes"(session) {
    const { rng } = session;
    for (let round = 0; round < 2; round++) {
      const write = () =>
        session[pick(rng, ["put", "putInTxn"] as const)](
          session.anyKey(),
          600 + rng.below(valueBytesMax - 600),
        );
      await Promise.all(Array.from({ length: 12 }, write));
    }
  },
  async "repeated overwrites"(session) {
    const key = session.anyKey();
    await session.delete(session.anyKey());
    for (let round = 0; round < 15 && (await session.put(key, valueBytesMax)); round++);
  },
  async "repeated rollbacks"(session) {
    const key = session.anyKey();
    await session.delete(session.anyKey());
    const cycle = async (): Promise<boolean> => {
      const revision = await session.shrink(key);
      return revision !== undefined && session.rollBack(revision);
    };
    if (!(await session.put(key, valueBytesMax))) return;
    for (let round = 0; round < 15 && (await session.charged(valueBytesMax, cycle)); round++);
  },
  async "writes while rollbacks are pending"(session) {
    const pending: (string | undefined)[] = [];
    for (let index = 0; index < 4; index++) pending.push(await session.shrink(`${tenantPrefix}${index}`));
    for (let index = 4; index < 8; index++) await session.put(`${tenantPrefix}${index}`, valueBytesMax);
    for (const revision of pending) if (revision !== undefined) await session.rollBack(revision);
  },
};

export class Tenant {
  #isPaused = false;
  #current: Promise<void> | undefined;
  /** The rate limit applies to each process separately. */
  readonly #charges = new Map<Server, Charge[]>();

  constructor(
    private readonly journal: Journal,
    private readonly members: Members,
    private readonly secrets: Secrets,
    private readonly rng: SeededRng,
  ) {}

  async run(epoch: Epoch): Promise<void> {
    for (; !epoch.isStopped; await Bun.sleep(2_000))
      if (!this.#isPaused) await (this.#current = this.attempt());
  }

  /** Runs `work` while the tenant sends nothing. */
  async paused(work: () => Promise<void>): Promise<void> {
    this.#isPaused = true;
    await this.#current;
    await work();
    this.#isPaused = false;
  }

  /** A new quota starts with a full burst. */
  forgetCharges(): void {
    this.#charges.clear();
  }

  async attempt(name = pick(this.rng, Object.keys(attempts))): Promise<void> {
    const member = pick(this.rng, this.members.serving);
    const { server } = member;
    if (server === undefined || !member.running) return;
    const session = new Session(member, this.rng);
    // A fault may end the attempt at any point.
    await session
      .logIn(this.secrets.tenantPassword)
      .then(() => attempts[name]!(session))
      .catch(() => {});
    session.close();
    this.journal.count("tenant requests rejected by the quota", session.rejections);
    if (member.server !== server || session.charges.length === 0) return;
    const charges = [...(this.#charges.get(server) ?? []), ...session.charges];
    this.#charges.set(server, charges);
    const excess = rateExcess(charges, session.charges);
    this.journal.check(
      "write rate limit",
      excess === undefined ? [] : [`${name} at ${member.name}: ${excess}`],
      session.charges.length,
    );
  }

  /** No revision may raise the usage above the limit. */
  checkBytes(epoch: Epoch): void {
    const timeline = epoch.timeline();
    const usageAt = (revision: number): number =>
      timeline
        .live(tenantPrefix, `${tenantPrefix}\xff`, revision)
        .reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const problems: string[] = [];
    let count = 0;
    for (let revision = timeline.start + 1; revision <= timeline.revision; revision++) {
      if (!timeline.changes(revision).some(({ key }) => key.startsWith(tenantPrefix) && key !== oversizedKey))
        continue;
      count++;
      const [before, after] = [usageAt(revision - 1), usageAt(revision)];
      if (after > before && after > tenantQuota.bytes)
        problems.push(`revision ${revision} raises the usage from ${before} to ${after} bytes`);
    }
    this.journal.check("byte limit", problems.slice(0, 1), count);
  }
}

/**
 * In any period, a member may accept the rate, a burst of one second, and one write that is charged afterwards. Only
 * writes that were both sent and acknowledged in the period count, so delays cannot cause an excess.
 */
function rateExcess(all: readonly Charge[], newest: readonly Charge[]): string | undefined {
  const rate = tenantQuota.writeBytesPerSecond;
  for (const { acknowledgedMs: toMs } of newest) {
    for (const { sentMs: fromMs } of all.filter(({ sentMs }) => sentMs < toMs)) {
      const within = all.filter(({ sentMs, acknowledgedMs }) => sentMs >= fromMs && acknowledgedMs <= toMs);
      const bytes = within.reduce((sum, charge) => sum + charge.bytes, 0);
      if (bytes > rate * (1 + (toMs - fromMs) / 1000) + valueBytesMax)
        return `${bytes} bytes were written in ${Math.ceil(toMs - fromMs)} ms`;
    }
  }
  return undefined;
}
