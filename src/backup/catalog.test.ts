import { expect, test } from "bun:test";
import type { Store } from "../destination/store";
import { Catalog } from "./catalog";

test("empty log segments are ordered by time, whatever the order of the listing", async () => {
  const names = [3_000, 1_000, 2_000].map((timeMs) => `0000000000000020-19-r6-t${timeMs}.gz`);
  const catalog = new Catalog({ list: async () => names } as unknown as Store);
  const segments = await catalog.segments("9e4efea9");
  expect(segments.map(({ untilMs }) => untilMs)).toEqual([1_000, 2_000, 3_000]);
});
