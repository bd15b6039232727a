/**
 * Writes this member's audit log, and keeps the newest entries for the console. Every change by an administrator is
 * logged. Anything else could be used to flood the log. So logins and refusals that repeat within a minute become one
 * line with a count, and failures and other users' changes are only counted beyond their allowance.
 */
import { type Audit, type AuditEvent, isDenial } from "../../api/audit";
import type { Call } from "../../api/call";
import { messageOf } from "../../base/errors";
import type { Logger, LogOutput } from "../../base/log";
import type { Clock } from "../../base/ports";
import { printableJson } from "../../base/text/printable-json";
import { hostOf } from "../auth/login-throttle";
import { Allowance } from "./allowance";
import type { AuditEntry } from "./entry";

const windowMs = 60_000;
const mebibyte = 1024 ** 2;
/** The limits for distinct failed requests: of one user or anonymous host, and overall. */
const failuresOfSourceMax = { linesPerMinute: 50, bytesPerDay: mebibyte };
const failuresMax = { linesPerMinute: 200, bytesPerDay: 4 * mebibyte };
/** The limits for changes by users without the role root: of one user, and overall. */
const changesOfUserMax = { linesPerMinute: 100, bytesPerDay: mebibyte };
const changesMax = { linesPerMinute: 1_000, bytesPerDay: 4 * mebibyte };
const tooMany = "too many to list";
const keptMax = 1_000;
const changeListsMax = 32;
/** Longer fields are truncated. */
export const charactersMax = 300;

const callerWords = {
  nobody: "anonymous",
  certificate: "certificate",
  user: "user",
  admin: "admin token",
  member: "member",
} as const;

/** The newest entries. Each kind has its own list, and so have each user's changes, so that a flood evicts nothing else. */
export class NewestEntries {
  readonly #byKind: Record<AuditEntry["kind"], AuditEntry[]> = { change: [], login: [], refusal: [] };
  readonly #changesByUser = new Map<string, AuditEntry[]>();

  add(entry: AuditEntry): void {
    const { kind, user } = entry;
    const byUser = this.#changesByUser;
    const isChange = kind === "change" && entry.result !== "refused";
    if (isChange && !byUser.has(user) && (byUser.size < changeListsMax || user === "root"))
      byUser.set(user, []);
    const entries = (isChange ? byUser.get(user) : undefined) ?? this.#byKind[kind];
    if (entries.push(entry) > keptMax) entries.shift();
  }

  all(): AuditEntry[] {
    return [...Object.values(this.#byKind), ...this.#changesByUser.values()].flat();
  }
}

interface AuditParts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Undefined if entries are only kept in memory. */
  readonly output: LogOutput | undefined;
  memberName(): string;
  /** Whether this user has the role root. */
  isRoot(user: string): boolean;
}

export class AuditLog implements Audit {
  readonly newest = new NewestEntries();
  /** When this log was opened. Older entries were written before the last restart. */
  readonly startTime: string;
  /** The distinct logins and refusals of the current minute, each with its number of suppressed repeats. */
  readonly #repeated = new Map<string, { readonly entry: AuditEntry; count: number }>();
  readonly #failures = new Allowance(failuresOfSourceMax, failuresMax);
  readonly #changes = new Allowance(changesOfUserMax, changesMax);
  #cancel: (() => void) | undefined;

  constructor(private readonly parts: AuditParts) {
    this.startTime = this.#now();
  }

  record({ caller, remote = "" }: Pick<Call, "caller" | "remote">, event: AuditEvent): void {
    const entry = entryOf(caller, remote, event);
    const isChange = entry.kind === "change" && entry.result !== "refused";
    if (isChange && (caller.kind !== "user" || this.parts.isRoot(caller.user))) return this.#write(entry);
    this.#cancel ??= this.parts.clock.after(windowMs, () => this.flush());
    const counted = { ...entry, remote: hostOf(remote) };
    const repeated = isChange ? undefined : this.#repeated.get(JSON.stringify(counted));
    if (repeated !== undefined) return void repeated.count++;
    const allowance = isChange ? this.#changes : this.#failures;
    const isUser = caller.kind === "user";
    const source = isUser ? `user ${entry.user}` : counted.remote;
    const isLogin = entry.kind === "login" && entry.result === "ok";
    if (
      isLogin ||
      allowance.take(source, Buffer.byteLength(printableJson(entry)), this.parts.clock.monotonicMs())
    ) {
      if (!isChange) this.#counterOf(counted);
      return this.#write(entry);
    }
    // Any number of subjects can share a user, so the summary names none.
    const { subject: _subject, title: _title, job: _job, ...ofUser } = entry;
    this.#counterOf({
      ...ofUser,
      ...(!isUser && { as: "anonymous", user: "" }),
      remote: !isUser && allowance.isActive(source) ? source : "",
      action: "Various",
      ...(entry.error === undefined ? { detail: tooMany } : { detail: "", error: tooMany }),
    }).count++;
  }

  #counterOf(entry: AuditEntry): { count: number } {
    const name = JSON.stringify(entry);
    return this.#repeated.getOrInsertComputed(name, () => ({ entry, count: 0 }));
  }

  /** Writes a summary line for each event with suppressed repeats, and resets the counts. */
  flush(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    for (const { entry, count } of this.#repeated.values()) if (count > 0) this.#write({ ...entry, count });
    this.#repeated.clear();
    this.#failures.startMinute();
    this.#changes.startMinute();
  }

  #write(event: AuditEntry): void {
    const { output, log } = this.parts;
    const entry = { ...event, time: this.#now(), member: this.parts.memberName() };
    this.newest.add(entry);
    output?.write(`${printableJson(entry)}\n`);
    const lost = output?.losses?.take();
    if (lost !== undefined) log.warn("audit log entries were dropped", { ...lost });
  }

  #now(): string {
    return new Date(this.parts.clock.wallMs()).toISOString();
  }
}

/** The time and the member are added when the entry is written. */
function entryOf(caller: Call["caller"], remote: string, event: AuditEvent): AuditEntry {
  const { error } = event;
  const isDefinite = (error as { definite?: boolean } | undefined)?.definite === true;
  return {
    time: "",
    member: "",
    kind: event.kind ?? (isDenial(error) ? "refusal" : "change"),
    as: callerWords[caller.kind],
    user: short(caller.user),
    ...(caller.subject !== undefined && { subject: short(caller.subject) }),
    remote,
    action: short(event.action),
    ...(event.title !== undefined && { title: short(event.title) }),
    detail: short(event.detail ?? ""),
    result: event.result ?? (error === undefined ? "ok" : isDefinite ? "refused" : "unknown"),
    ...(event.job !== undefined && { job: event.job }),
    ...(error !== undefined && { error: short(messageOf(error)) }),
  };
}

/** Truncates long text. The result is copied, because `text.slice()` alone would keep the whole string in memory. */
function short(text: string): string {
  return text.length <= charactersMax ? text : `${Buffer.from(text.slice(0, charactersMax)).toString()}…`;
}
