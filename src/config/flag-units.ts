/** Lets numeric flags with a fixed unit, such as `--quota-backend-bytes`, also accept values like "8GB" or "5m". */
import { dayMs, parseDurationMs, parseSeconds, secondsHint } from "../base/text/duration";
import { parseGoInteger } from "../base/text/go-integer";
import { parseSizeBytes, sizeHint } from "../base/text/size";
import { BadValue, type FlagType } from "./flag-types";

/** `convert` returns the number of `unit`s, or undefined or NaN for invalid text. */
function withUnit(
  unit: string,
  placeholder: string,
  hint: string,
  convert: (text: string) => number | undefined,
) {
  return <Value>(plain: FlagType<Value>): FlagType<Value> => ({
    ...plain,
    placeholder,
    parse(text, remark) {
      // A plain number keeps its meaning, including Go's octal and hexadecimal forms.
      if (/^[+-]?\d+$/.test(text) || parseGoInteger(text) !== undefined) return plain.parse(text, remark);
      const count = convert(text);
      if (!Number.isSafeInteger(count)) throw new BadValue(`"${text}" is not ${hint}`);
      try {
        return plain.parse(String(count), remark);
      } catch (error) {
        throw error instanceof BadValue
          ? new BadValue(`${text} is ${count} ${unit}: ${error.message}`)
          : error;
      }
    },
  });
}

export const inBytes = withUnit("bytes", "size", sizeHint, parseSizeBytes);
export const inSeconds = withUnit("seconds", "seconds", secondsHint, parseSeconds);
export const inMilliseconds = withUnit(
  "milliseconds",
  "ms",
  "a number of milliseconds, or a duration in whole milliseconds such as 100ms or 2s",
  parseDurationMs,
);
export const inDays = withUnit(
  "days",
  "days",
  "a number of days, or a duration in whole days such as 90d or 2w",
  (text) => (parseDurationMs(text) ?? NaN) / dayMs,
);
