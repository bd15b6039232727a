/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import { formatTime, parseInformalTimeMs } from "../base/text/time";
import { Bytes, Commands, ExactTime, Time } from "./components/values";
import type { Html } from "./html";
import { inZone, timeConverter, zoneOfCookie } from "./time-zone";

const nowMs = Date.parse("2030-01-15T23:30:00Z");
const converted = (zone: string, { text }: Html): string => timeConverter(zone, () => nowMs)(text);
const shown = (zone: string, markup: Html): string => converted(zone, markup).replace(/<[^>]*>/g, "");

test.each([
  ["Europe/Berlin", "2030-01-15T23:10:05Z", "00:10:05 UTC+1"],
  ["Europe/Berlin", "2030-01-15T22:10:05Z", "2030-01-15 23:10:05 UTC+1"],
  ["Europe/Berlin", "2029-07-01T12:00:00Z", "2029-07-01 14:00:00 UTC+2"],
  ["America/St_Johns", "2030-01-15T23:10:05Z", "19:40:05 UTC-3:30"],
  ["Europe/London", "2030-01-15T23:10:05Z", "23:10:05 UTC"],
])("in %s, %s is shown as %s, and can be entered in that form", (zone, iso, expected) => {
  const atMs = Date.parse(iso);
  expect(shown(zone, <ExactTime atMs={atMs} nowMs={nowMs} />)).toBe(expected);
  expect(parseInformalTimeMs(expected, nowMs, "Asia/Tokyo")).toBe(atMs);
});

test("tooltips and times in sentences are converted", () => {
  const relative = converted("Asia/Tokyo", <Time atMs={nowMs - 300_000} nowMs={nowMs} />);
  expect(relative).toContain('datetime="2030-01-15T23:25:00.000Z"');
  expect(relative).toEndWith('data-tip="2030-01-16 08:25:00 UTC+9">5 min ago</time>');
  expect(shown("Asia/Tokyo", <p>Expires at {formatTime(nowMs)}.</p>)).toBe(
    "Expires at 2030-01-16 08:30:00 UTC+9.",
  );
});

test("keys, values, commands, form fields and downloads are never converted", () => {
  const time = formatTime(nowMs);
  const markup = (
    <>
      <h1>{time}</h1>
      <Bytes of={Buffer.from(`</bdi>${time}`)} />
      <Commands of={[{ tool: "keelson", text: time }]} />
      <input value={`${time} > a`} />
      <textarea>{`a\n${time}`}</textarea>
      <p>2030-13-45 99:00:00 UTC</p>
    </>
  );
  expect(converted("Asia/Tokyo", markup)).toBe(markup.text);
  const headers = { "content-type": "text/html", "content-disposition": "attachment" };
  expect(inZone({ status: 200, headers, body: time }, "Asia/Tokyo", () => nowMs).body).toBe(time);
});

test("an invalid cookie means UTC", () => {
  const zones = [undefined, "", "Mars/Olympus", "Europe/Paris;", "Europe/Paris"].map(zoneOfCookie);
  expect(zones).toEqual(["UTC", "UTC", "UTC", "UTC", "Europe/Paris"]);
});
