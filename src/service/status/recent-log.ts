/** The last lines of each member's log, for its page in the console. */
import { type Static, Type } from "@sinclair/typebox";
import type { Call } from "../../api/call";
import { emptyBytes } from "../../base/bytes";
import { messageOf } from "../../base/errors";
import type { MemberId } from "../../base/ids";
import type { LogFields, Logger } from "../../base/log";
import type { Member } from "../../member/member";
import { decodeJson, encodeJson, oneOf } from "../../member/requests/peer-json";
import { checkRoot } from "../auth/permissions";

const method = "console-log";
const linesMax = 8;
const charactersMax = 300;
const answerTimeoutMs = 1_500;

const LineShape = Type.Object({
  atMs: Type.Number(),
  level: oneOf("info", "warn", "error"),
  text: Type.String(),
  count: Type.Integer(),
});
export type LogLine = Static<typeof LineShape>;

/** Wraps a logger and remembers its latest lines. Fields other than `error` are not kept, because they may be large. */
export function withRecentLines(
  log: Logger,
  wallMs: () => number,
): Logger & { answerFor(member: Member): void } {
  let lines: LogLine[] = [];
  const keeping = (level: LogLine["level"]) => (message: string, fields?: LogFields) => {
    log[level](message, fields);
    const error = fields?.["error"];
    const text = (error === undefined ? message : `${message}: ${messageOf(error)}`).slice(0, charactersMax);
    const same = lines.find((line) => line.text === text);
    const others = lines.filter((line) => line !== same).slice(0, linesMax - 1);
    lines = [{ atMs: wallMs(), level, text, count: (same?.count ?? 0) + 1 }, ...others];
  };
  return {
    debug: (message, fields) => log.debug(message, fields),
    info: keeping("info"),
    warn: keeping("warn"),
    error: keeping("error"),
    answerFor: (member) => member.calls.answer(method, () => Promise.resolve(encodeJson(lines))),
  };
}

export class MemberLogs {
  constructor(private readonly member: Member) {}

  /** Fetches a member's recent log lines, newest first. Undefined if the member does not answer. */
  of(id: MemberId, call: Call): Promise<readonly LogLine[] | undefined> {
    checkRoot(this.member, call);
    return this.member.calls
      .call(id, method, emptyBytes, answerTimeoutMs)
      .then((body) => decodeJson(Type.Array(LineShape), body))
      .catch(() => undefined);
  }
}
