import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../../test/tools/until";
import { ownCall } from "../../api/plain-call";
import { noKeys } from "../../base/crypto/data-keys";
import { Jobs } from "../jobs";
import { Previews } from "./previews";

const dataDirectory = mkdtempSync(join(tmpdir(), "keelson-previews-"));
afterAll(() => rmSync(dataDirectory, { recursive: true }));

/** The previews of a member whose next checkpoint needs more than any disk has. */
const previews = new Previews({
  jobs: new Jobs("test", Date.now),
  member: {
    id: 1n,
    options: { dataDirectory },
    state: { featureLevel: 1 },
    storage: { encryption: { keys: noKeys }, housekeeping: { checkpointBytes: 2 ** 52 } },
    space: { onTight: () => () => {} },
    randomId: () => 1n,
    monotonicMs: () => 0,
    pause: () => new Promise(() => {}),
    onStop() {},
  },
} as unknown as ConstructorParameters<typeof Previews>[0]);

test("an upload leaves free space for the next checkpoint", async () => {
  await expect(previews.upload("small", [Uint8Array.of(1)], ownCall)).rejects.toThrow(
    "not enough disk space for the snapshot",
  );
  expect(readdirSync(join(dataDirectory, "previews"))).toEqual([]);
});

test("opening a snapshot leaves free space for the next checkpoint", async () => {
  const { id } = previews.open(
    {
      label: "small",
      origin: { kind: "file", name: "small" },
      fetch: async (path) => void (await Bun.write(path, "1")),
    },
    ownCall,
  );
  await until("the opening fails", () => previews.get(id).error !== undefined, 60_000);
  expect(previews.get(id).error).toContain("iB of free space is required");
});
