/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import type { Html } from "../../html";
import { Forecast, FullIn } from "./forecast";

const mib = 1024 ** 2;
const started = { databaseBytes: 100 * mib, quotaBytes: 1_010 * mib };
const growing = { ...started, growthBytesPerDay: 2_400 * mib, growthSpanMs: 600_000 };
const words = ({ text }: Html) => text.replaceAll(/<[^>]*>/g, "");

test("unmeasured growth is not reported as steady, and a forecast states its time span", () => {
  expect(words(<FullIn sizes={started} />)).toBe("not measured yet");
  expect(words(<FullIn sizes={{ ...started, growthSpanMs: 60_000 }} />)).toMatch(
    /^no growth in the last (1 min|60 s)$/,
  );
  expect(words(<FullIn sizes={growing} />)).toBe("9 h based on the last 10 min Details");
});

test("the advice matches the cause", () => {
  const cause = { prefix: "/registry/leases/", bytes: 100, newKeyBytes: 1 };
  expect(words(<Forecast sizes={growing} cause={cause} auto={undefined} />)).toMatch(
    /^Full in 9 h, mostly due to the history of \/registry\/leases\/.*compaction is off. Compact now/,
  );
  expect(
    words(<Forecast sizes={growing} cause={cause} auto={{ mode: "periodic", periodMs: 86_400_000 }} />),
  ).toContain("lower --auto-compaction-retention");
  expect(words(<Forecast sizes={growing} cause={{ ...cause, newKeyBytes: 90 }} auto={undefined} />)).toMatch(
    /new keys in .*increase --quota-backend-bytes/,
  );
});

test("no date is forecast for history that automatic compaction limits", () => {
  const sizes = { ...growing, lastingGrowth: { bytesPerDay: 0, afterMs: 7_200_000 } };
  expect(words(<FullIn sizes={sizes} />)).toBe("limited by automatic compaction");
  const text = words(
    <Forecast sizes={sizes} cause={undefined} auto={{ mode: "periodic", periodMs: 3_600_000 }} />,
  );
  expect(text).toMatch(/^Growth is limited by automatic compaction.*retains 1 h\.$/);
});

test("a standby is advised to raise its quota, not to discard its history", () => {
  const cause = { prefix: "", bytes: 100, newKeyBytes: 1 };
  const text = words(<Forecast sizes={growing} cause={cause} auto={undefined} isStandby />);
  expect(text).toEndWith("increase --quota-backend-bytes.");
  expect(text).not.toMatch(/compact/i);
});

test("space that lasts for more than a year gets no advice", () => {
  const sizes = { ...growing, growthBytesPerDay: mib };
  const cause = { prefix: "a/", bytes: 100, newKeyBytes: 90 };
  expect(words(<Forecast sizes={sizes} cause={cause} auto={undefined} />)).toMatch(
    /^Enough space for more than a yearThe database is growing by [^.]*(\.\d)?[^.]*\.$/,
  );
});
