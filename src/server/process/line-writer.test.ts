import { expect, test } from "bun:test";
import { Losses, loggerOver, lostLogLines } from "../../base/log";
import { LineWriter } from "./line-writer";
import { withinDeadline } from "../../../test/tools/deadline";

/** A fake file or pipe that takes a limited number of bytes. */
class Place {
  text = "";
  room = Infinity;
  /**
   * The error when it is full: ENOSPC for a full disk, EAGAIN for a slow reader,
   * EPIPE for a reader that is gone.
   */
  refusal = "ENOSPC";

  readonly write = (_descriptor: number, bytes: Buffer): number => {
    const taken = Math.min(this.room, bytes.length);
    if (taken === 0) throw Object.assign(new Error(`${this.refusal}: write`), { code: this.refusal });
    this.text += bytes.toString("utf8", 0, taken);
    this.room -= taken;
    return taken;
  };
}

function over(place: Place): { writer: LineWriter; losses: Losses } {
  const losses = new Losses();
  return { writer: new LineWriter(9, losses, place.write), losses };
}

test("a full disk drops lines, and the next complete line starts on a new line", () => {
  const place = new Place();
  const { writer, losses } = over(place);
  const before = lostLogLines();
  writer.write("first\n");
  place.room = 3;
  writer.write("second\n");
  writer.write("third\n");
  expect(losses.take()).toBeUndefined();
  place.room = Infinity;
  writer.write("fourth\n");
  writer.write("fifth\n");
  expect(place.text).toBe("first\nsec\nfourth\nfifth\n");
  expect(losses.take()).toEqual({ lines: 2, error: "ENOSPC: write" });
  expect(losses.take()).toBeUndefined();
  expect(lostLogLines() - before).toBe(2);
});

test("the log reports dropped lines when writing resumes", () => {
  const place = new Place();
  const { writer, losses } = over(place);
  const log = loggerOver([{ isTerminal: false, losses, write: (text) => writer.write(text) }]);
  log.info("before");
  place.room = 0;
  log.info("lost");
  place.room = Infinity;
  log.info("after");
  log.info("later");
  const lines = place.text.trimEnd().split("\n");
  const said = lines.map((line) => (JSON.parse(line) as { msg: string }).msg);
  expect(said).toEqual(["before", "after", "log lines were lost", "later"]);
  expect(lines[2]).toContain('"lines":1,"error":"ENOSPC: write"');
});

test("a slow reader gets all lines in order, with at most 1 MiB buffered", async () => {
  const place = new Place();
  const { writer, losses } = over(place);
  place.refusal = "EAGAIN";
  place.room = 1000;
  const line = (number: number) => `${String(number).padStart(1023)}\n`;
  const lines = Array.from({ length: 1100 }, (_, number) => line(number));
  for (const one of lines) writer.write(one);
  place.room = Infinity;
  const expected = lines.slice(0, 1024).join("");
  for (let waits = 0; waits < 100 && place.text.length < expected.length; waits++) await Bun.sleep(10);
  expect(place.text === expected).toBe(true);
  expect(losses.take()).toEqual({ lines: 1100 - 1024, error: "the reader is too slow" });
});

test("buffered lines are discarded when the reader closes", () => {
  const place = new Place();
  const { writer, losses } = over(place);
  place.refusal = "EAGAIN";
  place.room = 0;
  writer.write("one\n");
  writer.write("two\n");
  place.refusal = "EPIPE";
  writer.write("three\n");
  place.room = Infinity;
  writer.write("four\n");
  expect(place.text).toBe("four\n");
  expect(losses.take()).toEqual({ lines: 3, error: "EPIPE: write" });
});

test("the final flush waits a limited time", async () => {
  const place = new Place();
  const { writer } = over(place);
  place.refusal = "EAGAIN";
  place.room = 0;
  writer.write("last\n");
  const startedAt = performance.now();
  await withinDeadline(5_000, () => writer.finish());
  expect(performance.now() - startedAt).toBeGreaterThanOrEqual(900);
  place.room = Infinity;
  writer.finish();
  expect(place.text).toBe("last\n");
});
