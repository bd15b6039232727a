/** Parses --log-rotation-config-json, in which plain sizes are megabytes and plain ages are days, as in etcd. */
import { dayMs, durationHint, parseDurationMs } from "../base/text/duration";
import { parseSizeBytes, sizeHint } from "../base/text/size";
import { BadValue, custom } from "./flag-types";
import type { LogRotation } from "./server-options";

/** Used when the size is 0, as in etcd. */
const sizeMegabytesDefault = 100;

export const logRotation = custom<LogRotation>(
  "json",
  (value) => {
    let said: unknown;
    try {
      said = JSON.parse(value);
    } catch (error) {
      throw new BadValue(`"${value}" is not valid JSON`, { cause: error });
    }
    if (typeof said !== "object" || said === null || Array.isArray(said)) {
      throw new BadValue(`"${value}" must be a JSON object, such as {"maxsize": 100, "maxbackups": 5}`);
    }
    // etcd's JSON parser ignores the case of field names, so do the same.
    const fields = new Map(Object.entries(said).map(([name, one]) => [name.toLowerCase(), one as unknown]));
    const whole = (name: string): number => {
      const number = fields.get(name) ?? 0;
      if (typeof number !== "number" || !Number.isSafeInteger(number) || number < 0) {
        throw new BadValue(`${name} must be a whole number, not ${JSON.stringify(number)}`);
      }
      return number;
    };
    /** A string must have a unit. Otherwise the string "100" would mean bytes, while the number 100 means megabytes. */
    const withUnit = (name: string, parse: (text: string) => number | undefined, hint: string) => {
      const text = fields.get(name);
      if (typeof text !== "string") return undefined;
      const amount = /\D$/.test(text) ? (parse(text) ?? 0) : 0;
      if (amount > 0) return amount;
      throw new BadValue(`${name} must be a whole number or ${hint}, not ${JSON.stringify(text)}`);
    };
    const yes = (name: string): boolean => {
      const state = fields.get(name) ?? false;
      if (typeof state !== "boolean") {
        throw new BadValue(`${name} must be true or false, not ${JSON.stringify(state)}`);
      }
      return state;
    };
    return {
      maxSizeBytes:
        withUnit("maxsize", parseSizeBytes, sizeHint) ??
        (whole("maxsize") || sizeMegabytesDefault) * 1024 ** 2,
      maxAgeMs: withUnit("maxage", parseDurationMs, durationHint) ?? whole("maxage") * dayMs,
      backupsMax: whole("maxbackups"),
      localTime: yes("localtime"),
      compress: yes("compress"),
    };
  },
  true,
);
