/** The health checks behind /health, /livez and /readyz. */
import { type Logger, OncePerMinute } from "../../../base/log";
import type { Metrics } from "../../../metrics/metrics";
import { freezeMemberId } from "../../../base/domain/migration-freeze";
import type { Alarm, HealthSource } from "./health-source";
import { messageOf, publicMessageOf } from "../../../base/errors";
import { PublicError, type PublicText, publicText } from "../../../base/text/public-text";

/** An answer to the client. */
export interface Reply {
  readonly status: number;
  readonly body: string | Buffer;
  /**
   * The headers have to include the content type. For /health that is
   * text/plain, as in etcd, although the body is JSON.
   */
  readonly headers?: Readonly<Record<string, string>>;
}

const plainText = {
  "content-type": "text/plain; charset=utf-8",
  "x-content-type-options": "nosniff",
} as const;

/** A plain-text answer that ends with a newline. */
export function textReply(
  status: number,
  text: string,
  headers: Readonly<Record<string, string>> = {},
): Reply {
  return { status, body: `${text}\n`, headers: { ...plainText, ...headers } };
}

type CheckName = "data_corruption" | "serializable_read" | "linearizable_read" | "non_learner" | "in_sync";
type Check = () => Promise<void>;

export const checksOf = {
  livez: ["serializable_read"],
  readyz: ["data_corruption", "serializable_read", "linearizable_read", "non_learner", "in_sync"],
} as const satisfies Record<string, readonly CheckName[]>;

export type CheckType = keyof typeof checksOf;

/** A check of /readyz that etcd lacks. It is listed only when it fails, so that a healthy response equals etcd's. */
const writeCheck = "write_progress";
/** Another such check. It cannot be excluded. */
const servingCheck = "serving";
const damage = publicText`the state database is damaged; see the member's log`;

/** Says that CORRUPT does not mean corruption, if a migration has raised the only such alarm. */
function freezeNote(alarms: readonly Alarm[]): PublicText {
  const isFreeze = alarms.every(({ type, memberId }) => type !== "CORRUPT" || memberId === freezeMemberId);
  return isFreeze ? publicText` (frozen by a migration; the data is intact)` : publicText``;
}

/** Waits for a read. Rejects when it takes too long, so that a health probe always gets an answer. */
function within(timeoutMs: number, read: Promise<void>): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new PublicError(publicText`context deadline exceeded`)), timeoutMs);
    read.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

export class HealthChecks {
  readonly #checks: Readonly<Record<CheckName, Check>>;
  readonly #warnings = new OncePerMinute();

  constructor(
    private readonly source: HealthSource,
    private readonly metrics: Metrics,
    private readonly log: Logger,
    private readonly timeoutMs: number,
  ) {
    this.#checks = {
      data_corruption: async () => {
        if (source.isDamaged?.() === true) throw new PublicError(damage);
        if (source.alarms().some((alarm) => alarm.type === "CORRUPT"))
          throw new PublicError(publicText`alarm activated: CORRUPT${freezeNote(source.alarms())}`);
      },
      serializable_read: () => within(timeoutMs, source.serializableRead()),
      linearizable_read: () => within(timeoutMs, source.linearizableRead()),
      non_learner: async () => {
        if (source.isLearner()) throw new PublicError(publicText`not supported for learner`);
      },
      // The check gives its own reason when the time is up, so it gets a little longer.
      in_sync: () => within(1.1 * timeoutMs, source.inSync?.(timeoutMs) ?? source.linearizableRead()),
    };
  }

  /** Answers `/health`. The query may have `exclude` and `serializable`. */
  async health(query: URLSearchParams): Promise<Reply> {
    const reason = await this.#unhealthy(query);
    const body = JSON.stringify({ health: reason === "" ? "true" : "false", reason });
    if (reason === "") {
      this.metrics.server.healthSuccesses.inc();
      return { status: 200, body, headers: { "content-type": "text/plain; charset=utf-8" } };
    }
    this.metrics.server.healthFailures.inc();
    this.#warn("health check failed", { reason });
    return textReply(503, body);
  }

  /** Answers `/livez` or `/readyz`. If `only` is set, just the check with that name runs. */
  async run(type: CheckType, only: string | undefined, query: URLSearchParams): Promise<Reply> {
    const names: readonly CheckName[] = checksOf[type];
    const excluded = new Set(query.getAll("exclude").filter((name) => name !== ""));
    const isDefault = (name: CheckName) => name !== "in_sync" || this.source.requiresInSync === true;
    const chosen = names.filter((name) =>
      only === undefined ? isDefault(name) && !excluded.has(name) : name === only,
    );
    if (only === undefined) {
      for (const name of excluded) {
        if (!names.includes(name as CheckName) && name !== writeCheck)
          this.#warn("cannot exclude unknown health check", { type, name });
      }
    }
    const results: (readonly [string, PublicText | undefined])[] = await Promise.all(
      chosen.map(async (name) => [name, await this.#result(type, name)] as const),
    );
    const checksWrites = type === "readyz" && only === undefined && !excluded.has(writeCheck);
    const stall = checksWrites ? this.source.writeStall?.() : undefined;
    if (stall !== undefined) results.push([writeCheck, stall]);
    const isReadiness = type === "readyz" && (only === undefined || only === "in_sync");
    const notServing = isReadiness ? this.source.notServing?.() : undefined;
    if (notServing !== undefined) results.push([servingCheck, notServing]);
    const failed = results.some(([, problem]) => problem !== undefined);
    const lines = results
      .map(([name, problem]) =>
        problem === undefined ? `[+]${name} ok\n` : `[-]${name} failed: ${problem}\n`,
      )
      .join("");
    if (failed) return textReply(503, lines);
    return textReply(200, query.has("verbose") ? `${lines}ok` : "ok");
  }

  async #unhealthy(query: URLSearchParams): Promise<PublicText> {
    const excluded = new Set(query.getAll("exclude"));
    for (const alarm of this.source.alarms()) {
      if (excluded.has(alarm.type)) continue;
      if (alarm.type === "CORRUPT") return publicText`ALARM CORRUPT${freezeNote(this.source.alarms())}`;
      return alarm.type === "NOSPACE" ? publicText`ALARM NOSPACE` : publicText`ALARM UNKNOWN`;
    }
    if (!excluded.has("CORRUPT") && this.source.isDamaged?.() === true)
      return publicText`DATABASE DAMAGED: ${damage}`;
    const serializable = query.get("serializable") === "true";
    if (!serializable && !this.source.hasLeader()) return publicText`RAFT NO LEADER`;
    // Liveness probes set `serializable`. A restart would remove none of these obstacles.
    const obstacle = serializable ? undefined : this.#obstacle(excluded);
    if (obstacle !== undefined) return obstacle;
    try {
      await within(
        this.timeoutMs,
        serializable ? this.source.serializableRead() : this.source.linearizableRead(),
      );
      const notServing = serializable ? undefined : this.source.notServing?.();
      return notServing === undefined ? publicText`` : publicText`NOT SERVING: ${notServing}`;
    } catch (error) {
      if (publicMessageOf(error) !== messageOf(error))
        this.#warn("health check failed", { reason: messageOf(error) });
      return publicText`RANGE ERROR:${publicMessageOf(error)}`;
    }
  }

  #obstacle(excluded: ReadonlySet<string>): PublicText | undefined {
    const stall = this.source.writeStall?.();
    if (stall !== undefined) return publicText`WRITES STALLED: ${stall}`;
    if (this.source.isMigrationTarget?.() === true && !excluded.has("MIGRATION"))
      return publicText`MIGRATION IN PROGRESS: read-only until cut-over`;
    if (this.source.isStandbyBehind?.() === true && !excluded.has("STANDBY"))
      return publicText`STANDBY NOT IN SYNC: run keelson status for the cause`;
    return undefined;
  }

  async #result(type: CheckType, name: CheckName): Promise<PublicText | undefined> {
    let problem: PublicText | undefined;
    try {
      await this.#checks[name]();
    } catch (error) {
      problem = publicMessageOf(error);
      this.#warn("health check failed", { type, name, reason: messageOf(error) });
    }
    const { healthcheck, healthchecks } = this.metrics.server;
    healthcheck.of(type, name).set(problem === undefined ? 1 : 0);
    healthchecks.of(type, name, problem === undefined ? "success" : "error").inc();
    return problem;
  }

  #warn(message: string, fields: Readonly<Record<string, string>>): void {
    this.#warnings.run(JSON.stringify([message, fields]), (suppressed) =>
      this.log.warn(message, { ...fields, suppressed }),
    );
  }
}
