import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { pagePath } from "../base/text/reference-page";
import { allMetrics } from "./reference";

test("the reference lists each metric once, and only etcd's as compatible", () => {
  const [compatible, own] = readFileSync(pagePath("metrics.md"), "utf8")
    .split("## Keelson metrics")
    .map((part) => Array.from(part.matchAll(/^\| `(\w+)`/gm), ([, name]) => name!).sort());
  const names = allMetrics().map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
  expect(compatible).toEqual(names.filter((name) => !name.startsWith("keelson_")));
  expect(own).toEqual(names.filter((name) => name.startsWith("keelson_")));
});
