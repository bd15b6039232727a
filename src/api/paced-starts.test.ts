import { expect, test } from "bun:test";
import { nobody } from "./caller";
import { pacedStart } from "./paced-starts";

test("requests that arrive together start a few at a time, and another client's starts at once", async () => {
  const started: string[] = [];
  const start = (remote: string) => pacedStart({ caller: nobody, remote }).then(() => started.push(remote));
  const all = [...Array.from({ length: 20 }, () => start("10.0.0.1:1")), start("10.0.0.2:1")];
  await all.at(-1);
  expect(started).toEqual([...Array(4).fill("10.0.0.1:1"), "10.0.0.2:1"]);
  await Promise.all(all);
  expect(started).toHaveLength(21);
});
