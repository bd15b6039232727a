/** The last lines of each member's log, for its page in the console. */
import { type Static, Type } from "@sinclair/typebox";
import type { Call } from "../../api/call";
import { shortened } from "../../base/text/format";
import { messageOf } from "../../base/errors";
import { hexId, type MemberId } from "../../base/ids";
import { fieldsText, type LogFields, type Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import { oneOf } from "../../member/requests/peer-json";
import { json, noBody, peerMethod } from "../../member/requests/peer-method";
import { checkRoot } from "../auth/permissions";
import { remember } from "../auth/remember";

type Host = MemberWith<"cluster" | "state">;

const linesMax = 16;
const charactersMax = 300;

const LineShape = Type.Object({
  atMs: Type.Number(),
  level: oneOf("info", "warn", "error"),
  text: Type.String(),
  /** The other fields of the latest occurrence, as name=value. Absent if there are none. */
  fields: Type.Optional(Type.String()),
  count: Type.Integer(),
});
export type LogLine = Static<typeof LineShape>;
export const logMethod = peerMethod("console-log", noBody, json(Type.Array(LineShape)), 1_500);

/** Lines that differ in one of these fields are about different things. Other fields vary between repetitions. */
const subjectFields = ["member", "remote-peer-id", "quota", "file"];

/** Wraps a logger and remembers its latest lines. */
export function withRecentLines(
  log: Logger,
  wallMs: () => number,
): Logger & { answerFor(member: Host): void } {
  /** Oldest first. */
  const lines = new Map<string, LogLine>();
  const keeping = (level: LogLine["level"]) => (message: string, all?: LogFields) => {
    log[level](message, all);
    // Omit the flags, because the console shows them in a separate section.
    const { error, flags: _, ...others } = all ?? {};
    const text = (error === undefined ? message : `${message}: ${messageOf(error)}`).slice(0, charactersMax);
    const fields = shortened(fieldsText(others), charactersMax);
    const id = [text, ...subjectFields.map((name) => others[name])].join();
    const count = (lines.get(id)?.count ?? 0) + 1;
    remember(lines, linesMax, id, { atMs: wallMs(), level, text, ...(fields && { fields }), count });
  };
  return {
    debug: (message, fields) => log.debug(message, fields),
    info: keeping("info"),
    warn: keeping("warn"),
    error: keeping("error"),
    answerFor: (member) => member.calls.answer(logMethod, () => [...lines.values()].toReversed()),
  };
}

export class MemberLogs {
  constructor(private readonly member: Host) {}

  /** Fetches a member's recent log lines, newest first. Undefined if the member does not answer. */
  of(id: MemberId, call: Call): Promise<readonly LogLine[] | undefined> {
    checkRoot(this.member, call);
    return this.member.calls
      .call(id, logMethod, undefined)
      .then((lines) => lines.map((line) => this.#withNames(line)))
      .catch(() => undefined);
  }

  /** Adds the member's name after each member id in the line's fields. */
  #withNames(line: LogLine): LogLine {
    const members = this.member.state.cluster.members();
    const fields = line.fields?.replaceAll(/(?<==)[0-9a-f]{8,16}(?= |$)/g, (id) => {
      const name = members.find(({ ID }) => hexId(ID) === id)?.name;
      return name ? `${id} (${name})` : id;
    });
    return { ...line, ...(fields && { fields }) };
  }
}
