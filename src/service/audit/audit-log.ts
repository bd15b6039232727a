/**
 * Writes this member's audit log, and keeps the newest entries for the console. Every change is logged. Logins and
 * refusals are deduplicated, because any client could flood the log with them: repeats within a minute become one line
 * with a count.
 */
import type { Audit, AuditEvent } from "../../api/audit";
import { isDenial } from "../../api/audit";
import type { Call } from "../../api/call";
import { messageOf } from "../../errors";
import type { Logger, LogOutput } from "../../log";
import type { Clock } from "../../ports";
import { hostOf } from "../login-throttle";
import type { AuditEntry } from "./entry";

const windowMs = 60_000;
/**
 * How many distinct failed requests are logged per minute. The first limit is per client host, the second is overall.
 */
const failuresOfHostMax = 50;
const failuresMax = 200;
const keptMax = 1_000;
const charactersMax = 300;

const callerWords = { nobody: "anonymous", user: "user", admin: "admin token", member: "member" } as const;

/** The newest entries. Each kind has its own limit, so that a flood of refusals cannot evict changes. */
export class NewestEntries {
  readonly #byKind: Record<AuditEntry["kind"], AuditEntry[]> = { change: [], login: [], refusal: [] };

  add(entry: AuditEntry): void {
    const entries = this.#byKind[entry.kind];
    if (entries.push(entry) > keptMax) entries.shift();
  }

  all(): AuditEntry[] {
    return Object.values(this.#byKind).flat();
  }
}

interface AuditParts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Undefined if entries are only kept in memory. */
  readonly output: LogOutput | undefined;
  memberName(): string;
}

export class AuditLog implements Audit {
  readonly newest = new NewestEntries();
  /** When this log was opened. Older entries were written before the last restart. */
  readonly startTime: string;
  readonly #parts: AuditParts;
  /** The distinct logins and refusals of the current minute, each with its number of suppressed repeats. */
  readonly #repeated = new Map<string, { readonly entry: AuditEntry; count: number }>();
  readonly #failuresByHost = new Map<string, number>();
  #failures = 0;
  #cancel: (() => void) | undefined;

  constructor(parts: AuditParts) {
    this.#parts = parts;
    this.startTime = this.#now();
  }

  record({ caller, remote = "" }: Pick<Call, "caller" | "remote">, event: AuditEvent): void {
    const { error } = event;
    const isDefinite = (error as { definite?: boolean } | undefined)?.definite === true;
    const entry: AuditEntry = {
      time: "",
      member: "",
      kind: event.kind ?? (isDenial(error) ? "refusal" : "change"),
      as: callerWords[caller.kind],
      user: short(caller.user),
      remote,
      action: short(event.action),
      detail: short(event.detail ?? ""),
      result: error === undefined ? "ok" : isDefinite ? "refused" : "unknown",
      ...(error !== undefined && { error: short(messageOf(error)) }),
    };
    if (entry.kind === "change" && entry.result !== "refused") this.#write(entry);
    else this.#writeUnlessRepeated(entry);
  }

  #writeUnlessRepeated(entry: AuditEntry): void {
    this.#cancel ??= this.#parts.clock.after(windowMs, () => this.flush());
    const host = hostOf(entry.remote);
    let counted: AuditEntry = { ...entry, remote: host };
    let name = JSON.stringify(counted);
    if (!this.#repeated.has(name)) {
      if (entry.result === "ok" || this.#hasRoom(host)) {
        this.#repeated.set(name, { entry: counted, count: 0 });
        return this.#write(entry);
      }
      const remote = this.#failuresByHost.has(host) ? host : "";
      counted = {
        ...entry,
        as: "anonymous",
        user: "",
        remote,
        action: "Various",
        detail: "",
        error: "too many to list",
      };
      name = JSON.stringify(counted);
      if (!this.#repeated.has(name)) this.#repeated.set(name, { entry: counted, count: 0 });
    }
    this.#repeated.get(name)!.count++;
  }

  #hasRoom(host: string): boolean {
    const ofHost = this.#failuresByHost.get(host) ?? 0;
    if (ofHost >= failuresOfHostMax || this.#failures >= failuresMax) return false;
    this.#failuresByHost.set(host, ofHost + 1);
    this.#failures++;
    return true;
  }

  /** Writes a summary line for each event with suppressed repeats, and resets the counts. */
  flush(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    for (const { entry, count } of this.#repeated.values()) if (count > 0) this.#write({ ...entry, count });
    this.#repeated.clear();
    this.#failuresByHost.clear();
    this.#failures = 0;
  }

  #write(event: AuditEntry): void {
    const { output, log } = this.#parts;
    const entry = { ...event, time: this.#now(), member: this.#parts.memberName() };
    this.newest.add(entry);
    output?.write(`${JSON.stringify(entry)}\n`);
    const lost = output?.losses?.take();
    if (lost !== undefined) log.warn("lines of the audit log were lost", { ...lost });
  }

  #now(): string {
    return new Date(this.#parts.clock.wallMs()).toISOString();
  }
}

/** Truncates long text. The result is copied, because `text.slice()` alone would keep the whole string in memory. */
function short(text: string): string {
  return text.length <= charactersMax ? text : `${Buffer.from(text.slice(0, charactersMax)).toString()}…`;
}
