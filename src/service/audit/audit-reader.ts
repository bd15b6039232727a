/** Reads the newest entries of the audit logs of all members, for the console and REST. */
import { Type } from "@sinclair/typebox";
import type { Call } from "../../api/call";
import { hex16 } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import { decodeJson } from "../../member/requests/peer-json";
import { json, peerMethod } from "../../member/requests/peer-method";
import { checkRoot } from "../auth/permissions";
import { type AuditLog, NewestEntries } from "./audit-log";
import { type AuditEntry, auditEntryShape, jobResults } from "./entry";

type Host = MemberWith<"cluster" | "state">;

const [required, optional] = [Type.String(), Type.Optional(Type.String())];
export const entriesMethod = peerMethod(
  "audit-entries",
  json(
    Type.Object({
      kind: required,
      text: required,
      before: required,
      since: optional,
      user: optional,
      result: optional,
      knowsJobs: Type.Optional(Type.Boolean()),
    }),
  ),
  json(Type.Array(auditEntryShape())),
  2_000,
);
export const pageEntriesMax = 100;
const sliceLines = 250;
/** How many bytes at the end of the audit file and its rotated files are read to find entries from before the last restart. */
const earlierBytesMax = 10 * 1024 ** 2;

/** A filter for audit entries. An empty field matches every entry. */
export interface AuditQuestion {
  readonly kind: string;
  /** Text that must occur in some field of the entry, ignoring case. */
  readonly text: string;
  /** Only entries before this time. */
  readonly before: string;
  /** Only entries at or after this time. */
  readonly since?: string;
  readonly user?: string;
  readonly result?: string;
}

function filterOf({ kind, text, before, since = "", user = "", result = "" }: AuditQuestion) {
  const wanted = text.toLowerCase();
  return (entry: AuditEntry): boolean =>
    (kind === "" || entry.kind === kind) &&
    (result === "" || entry.result === result) &&
    (user === "" || entry.user === user) &&
    (before === "" || entry.time < before) &&
    entry.time >= since &&
    (wanted === "" || Object.values(entry).join(" ").toLowerCase().includes(wanted));
}

function withoutJobResult(entry: AuditEntry): AuditEntry {
  return jobResults.some((result) => result === entry.result) ? { ...entry, result: "unknown" } : entry;
}

export class AuditReader {
  #earlier: Promise<readonly AuditEntry[]> | undefined;

  constructor(
    private readonly member: Host,
    private readonly log: AuditLog,
    /** The path of the audit file. Undefined if the audit log is not written to a file. */
    readonly file: string | undefined,
    /** Reads the last bytes of a log and its rotated files, oldest first. */
    private readonly readTail: (path: string, bytesMax: number) => Promise<Uint8Array[]>,
  ) {
    member.calls.answer(entriesMethod, async (question) => {
      const entries = await this.#own(question);
      // During an upgrade, a member of release 0.8.0 would reject the whole page for a result that it does not know.
      return question.knowsJobs ? entries : entries.map(withoutJobResult);
    });
  }

  /**
   * Returns a page of entries, newest first. In the result, `before` is the cursor of the next page, if there may be
   * one, and `silent` lists the members whose entries could not be fetched.
   */
  async entries(question: AuditQuestion, call: Call, limit = pageEntriesMax) {
    const member = this.member;
    checkRoot(member, call);
    const answers = await member.calls.callAll(entriesMethod, { ...question, knowsJobs: true }, () =>
      this.#own(question),
    );
    const silent = answers.flatMap(({ id, name, response }) => (response ? [] : [name || hex16(id)]));
    const entries = answers.flatMap(({ response }) => response ?? []);
    const page = firstPage(entries, limit);
    const last = page[limit - 1]?.time;
    const before = last !== undefined && last > (question.since ?? "") ? last : undefined;
    return { entries: page, silent, before };
  }

  async #own(question: AuditQuestion): Promise<AuditEntry[]> {
    const earlier = await (this.#earlier ??= this.#readEarlier());
    const matching = [...earlier, ...this.log.newest.all()].filter(filterOf(question));
    return firstPage(matching.toReversed(), pageEntriesMax);
  }

  async #readEarlier(): Promise<readonly AuditEntry[]> {
    if (this.file === undefined) return [];
    const found = new NewestEntries();
    for (const bytes of await this.readTail(this.file, earlierBytesMax))
      await addEntries(this.member, bytes, this.log.startTime, found);
    return found.all();
  }
}

/**
 * Returns the newest `limit` entries, plus any that have the same timestamp as the last of them. The next page
 * starts before that timestamp, so it would miss those entries.
 */
function firstPage(entries: AuditEntry[], limit: number): AuditEntry[] {
  entries.sort((a, b) => (a.time < b.time ? 1 : a.time > b.time ? -1 : 0));
  const last = entries[limit - 1]?.time ?? "";
  return entries.filter(({ time }) => time >= last);
}

async function addEntries(
  member: Host,
  bytes: Uint8Array,
  before: string,
  found: NewestEntries,
): Promise<void> {
  const shape = auditEntryShape();
  for (let start = 0, lines = 1; ; lines++) {
    const end = bytes.indexOf(0x0a, start);
    if (end < 0) return;
    try {
      const entry = decodeJson(shape, bytes.subarray(start, end));
      if (entry.time < before) found.add(entry);
    } catch {
      // Skip incomplete lines: reading may start mid-line, and a crash or a full disk may have truncated one.
    }
    start = end + 1;
    if (lines % sliceLines === 0) await member.yield();
  }
}
