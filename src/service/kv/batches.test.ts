import { expect, test } from "bun:test";
import { emptyBytes } from "../../base/bytes";
import { protectedAmong, type Write } from "./batches";

test("finding the protected prefixes of the largest plan lets other work run", async () => {
  const unused = Array.from({ length: 8 }, (_, at) => `app/unused-${at}/`);
  const guards = [...unused, "app/moved/", "app/put/", "app/deleted/"];
  const deletion = (key: string) => ({ key: Buffer.from(key), value: undefined, base: 1n });
  const writes: Write[] = [
    ...Array<Write>(200_000).fill(deletion("app/deleted/a")),
    { ...deletion("app/put/a"), value: emptyBytes, source: deletion("app/moved/a") },
    { ...deletion("app/put/b"), value: emptyBytes },
  ];
  let hasYielded = false;
  setImmediate(() => (hasYielded = true));
  expect(await protectedAmong(guards, writes)).toEqual(["app/moved/", "app/deleted/"]);
  expect(hasYielded).toBe(true);
});
