/**
 * The time zone in which the console shows and reads times. Pages, live cells and the services' messages are rendered
 * in UTC, because viewers share them. Each response is then converted to the zone in the viewer's cookie.
 */
import { isTimeZone, offsetsOf } from "../base/text/time";
import type { Answer, BodyWriter } from "../api/http/answer";
import { Problem } from "../api/http/problem";
import type { Action, PageRequest } from "./page";
import { preferenceCookie } from "./theme";

export const zoneCookie = "keelson-zone";
export const utc = "UTC";

function isValid(zone: string): boolean {
  return /^[\w/+:-]{1,64}$/.test(zone) && isTimeZone(zone);
}

/** UTC unless the cookie has a valid zone. */
export function zoneOfCookie(value: string | undefined): string {
  return value !== undefined && isValid(value) ? value : utc;
}

/** The last sentence of the help text of each time field. */
export const zoneHelp = ({ zone }: Pick<PageRequest, "zone">): string => `Time zone: ${zone}.`;

export const chooseZone: Action = {
  path: "/zone",
  memory: "small",
  section: "overview",
  permission: "open",
  personal: true,
  run({ form }) {
    const zone = form.text("zone") ?? "";
    if (!isValid(zone))
      throw new Problem("bad-parameter", "The time zone must be UTC or an IANA name such as Europe/Paris.");
    return {
      kind: "done",
      to: form.text("to") ?? "/ui/",
      cookies: [preferenceCookie(zoneCookie, zone === utc ? undefined : zone)],
    };
  },
};

const fullTime = String.raw`(?<!\d)(?<day>\d{4}-\d\d-\d\d) (?<clock>\d\d:\d\d(?::\d\d)?) UTC(?![\w+-])`;
/**
 * Matches, in this order: an element with users' data, a command or the manual, which must stay as it is; a `<time>`
 * element; and a time in running text. The markup is our own, so "<" and ">" occur only in tags.
 */
const timesInMarkup = new RegExp(
  String.raw`<(?<verbatim>code|pre|bdi|textarea|title|h1|article)\b.*?</\k<verbatim>>` +
    String.raw`|<time\b[^>]*\sdatetime="(?<iso>[^"]+)".*?</time>|${fullTime}(?![^<>]*>)`,
  "gs",
);

interface LocalTime {
  readonly day: string;
  readonly clock: string;
  /** Such as "UTC+1" or "UTC-3:30". Abbreviations such as "CST" are ambiguous. */
  readonly zone: string;
}

function localTime(timeMs: number, offsetMs: number): LocalTime {
  const iso = new Date(timeMs + offsetMs).toISOString();
  const minutes = Math.round(Math.abs(offsetMs) / 60_000);
  const offset = `${Math.floor(minutes / 60)}${minutes % 60 === 0 ? "" : `:${String(minutes % 60).padStart(2, "0")}`}`;
  const zone = minutes === 0 ? utc : `${utc}${offsetMs < 0 ? "-" : "+"}${offset}`;
  return { day: iso.slice(0, 10), clock: iso.slice(11, 19), zone };
}

/** Returns a function that converts the UTC times in markup to `zone`, which must be valid. */
export function timeConverter(zone: string, nowMs: () => number): (markup: string) => string {
  const offsetAt = offsetsOf(zone)!;
  const local = (timeMs: number): LocalTime => localTime(timeMs, offsetAt(timeMs));
  const inElement = (element: string, time: LocalTime, today: string): string => {
    // Midnight differs between zones, so a date that was omitted in UTC may be needed now.
    const needsDay = element.includes(" data-dated") && time.day !== today;
    return element
      .replace(
        /(?<=>|data-tip=")(\d{4}-\d\d-\d\d )?(\d\d:\d\d(?::\d\d)?)/g,
        (_whole, day: string | undefined, clock: string) =>
          `${day !== undefined || needsDay ? `${time.day} ` : ""}${time.clock.slice(0, clock.length)}`,
      )
      .replaceAll(utc, time.zone);
  };
  return (markup) => {
    let today: string | undefined;
    return markup.replace(timesInMarkup, (whole: string, ...rest: unknown[]) => {
      const { iso, day, clock = "" } = rest.at(-1) as Partial<Record<string, string>>;
      const timeMs = Date.parse(iso ?? (day === undefined ? "" : `${day}T${clock}Z`));
      if (Number.isNaN(timeMs)) return whole;
      const time = local(timeMs);
      if (iso !== undefined) return inElement(whole, time, (today ??= local(nowMs()).day));
      return `${time.day} ${time.clock.slice(0, clock.length)} ${time.zone}`;
    });
  };
}

/** Converts the times of a page or a stream of live updates. Other responses, such as downloads, are unchanged. */
export function inZone(answer: Answer, zone: string, nowMs: () => number): Answer {
  const { headers, body } = answer;
  const isMarkup = /^text\/(?:html|event-stream)/.test(headers["content-type"] ?? "");
  if (zone === utc || body === undefined || !isMarkup || "content-disposition" in headers) return answer;
  const convert = timeConverter(zone, nowMs);
  const converted = (piece: string | Uint8Array): string =>
    convert(typeof piece === "string" ? piece : Buffer.from(piece).toString());
  if (typeof body !== "function") return { ...answer, body: converted(body) };
  // Each piece of the stream consists of whole events.
  const converting = (writer: BodyWriter): BodyWriter => ({
    write: (piece) => writer.write(converted(piece)),
    drained: () => writer.drained(),
    get over() {
      return writer.over;
    },
  });
  return { ...answer, body: (writer) => body(converting(writer)) };
}
