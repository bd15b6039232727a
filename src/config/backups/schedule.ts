/** Checks a schedule, whether it comes from flags, REST or the console. */
import { AgeError } from "../../base/crypto/age/age-error";
import { parseRecipients } from "../../base/crypto/age/keys";
import { inGoFormat, parseDurationMs } from "../../base/text/duration";
import { spanOf, written } from "../../base/text/format";
import type { BackupSchedule } from "../../destination/options";
import { BackupError } from "../../destination/backup-error";
import { parseDestination } from "../../destination/destination";
import { parseRetention } from "./retention";
import { parseTiming, withCronKeyword } from "./cron";

export const keepDefault = "last=3,hourly=24,daily=7,weekly=4";
export const logIntervalDefault = "1m";
const destinationsMax = 4;
const textLengthMax = 200;

/** Fields that are absent or empty get their defaults. */
export type ScheduleInput = Pick<GivenSchedule, "when" | "to"> & Partial<GivenSchedule>;

/** A valid schedule as flags or a file give it. Without `logInterval`, that is decided when it is stored. */
export type GivenSchedule = Omit<BackupSchedule, "logInterval"> & {
  readonly logInterval?: string | undefined;
};

export class BadSchedule extends Error {
  override readonly name = "BadSchedule";

  constructor(
    readonly field: keyof BackupSchedule | "recipients",
    readonly problem: string,
  ) {
    super(`${field}: ${problem}`);
  }
}

/** An omitted log interval stays as in the `stored` schedule, so that the default changes none. @throws {BadSchedule} */
export function checkSchedule(input: ScheduleInput, stored?: BackupSchedule): BackupSchedule {
  const checked = (
    field: Exclude<keyof BackupSchedule, "to">,
    fallback: string,
    check: (text: string) => unknown,
  ): string => {
    const typed = input[field]?.trim() || fallback;
    const text = field === "when" ? withCronKeyword(typed) : typed;
    if (text.length > textLengthMax)
      throw new BadSchedule(field, `must not exceed ${textLengthMax} characters`);
    inField(field, () => check(text));
    // Schedules are stored and compared as text, so another format would make an unchanged one look edited.
    return text.replace(/^(@?every\s+)?(.*)$/, (_, every = "", rest: string) => every + inGoFormat(rest));
  };
  return {
    when: checked("when", "", parseTiming),
    to: inField("to", () => checkDestinations(input.to)),
    keep: checked("keep", keepDefault, parseRetention),
    logInterval: checked("logInterval", stored?.logInterval ?? logIntervalDefault, (text) =>
      checkDuration(text, "off"),
    ),
    maxAge: checked("maxAge", "auto", (text) => checkDuration(text, "auto")),
  };
}

/** @throws {BadSchedule} */
export function checkGivenSchedule(input: ScheduleInput): GivenSchedule {
  const schedule = checkSchedule(input);
  return input.logInterval?.trim() ? schedule : { ...schedule, logInterval: undefined };
}

/** The settings in words, for the console and the command line. */
export function scheduleTexts({
  when,
  keep = keepDefault,
  logInterval = logIntervalDefault,
  maxAge = "auto",
}: ScheduleInput) {
  const spanText = (text: string): string | undefined => {
    const ms = parseDurationMs(text);
    if (ms === undefined) return undefined;
    // `spanOf` rounds, so its result is shown only if it equals the configured duration.
    return parseDurationMs(written(spanOf(ms))) === ms ? written(spanOf(ms)) : text;
  };
  const every = (text: string) => spanText(text) && `Every ${spanText(text)}`;
  return {
    when: every(when) ?? when,
    keep: keep.replace(/^\d+$/, "last=$&").replaceAll("=", " ").replaceAll(",", ", "),
    logInterval: every(logInterval) ?? "Off",
    maxAge: `After ${spanText(maxAge) ?? "two runs"} without a successful backup`,
  };
}

/** @throws {BadSchedule} */
export function checkRecipients(texts: readonly string[]): string[] {
  return inField("recipients", () => parseRecipients(texts));
}

function inField<Value>(field: BadSchedule["field"], read: () => Value): Value {
  try {
    return read();
  } catch (error) {
    throw error instanceof BackupError || error instanceof AgeError
      ? new BadSchedule(field, error.message)
      : error;
  }
}

function checkDestinations(texts: readonly string[]): string[] {
  if (texts.length === 0 || texts.length > destinationsMax)
    throw new BackupError(
      "invalid",
      `specify 1 to ${destinationsMax} destinations, each a directory or s3://bucket/prefix`,
    );
  return [...new Set(texts.map((text) => parseDestination(text.trim()).text))];
}

function checkDuration(text: string, word: string): void {
  if (text !== word && (parseDurationMs(text) ?? 0) < 1_000)
    throw new BackupError("invalid", `"${text}" must be "${word}" or a duration of at least 1s, such as 5m`);
}

/** Splits a comma-separated list of destinations. A comma is part of a name unless "/" or "s3://" follows it. */
export function splitDestinations(list: string): string[] {
  return list.split(/,\s*(?=\/|s3:\/\/)/);
}
