import { expect, test } from "bun:test";
import { PlainCall } from "../api/plain-call";
import type { BodyWriter } from "../api/http/answer";
import { PackedWrites } from "../bulk/packed-writes";
import { join } from "./html";
import { LiveRooms } from "./live";
import { Plans } from "./pages/keys/plan";

test("a user with all live pages open does not lock out another user", async () => {
  const rooms = new LiveRooms({ bootId: "", render: async () => [], keepAsking: () => () => {} });
  const writer: BodyWriter = { write: () => true, drained: async () => {}, over: false };
  const open = async (user: string, page: number): Promise<void> => {
    const call = new PlainCall({ kind: "user", user });
    void (await rooms.enter(`/ui/${page}`, { call, origin: "", admitAgain: async () => call, onClose() {} }))(
      writer,
    );
  };
  try {
    for (let page = 0; page < 128; page++) await open("alice", page);
    await open("bob", 0);
    await expect(open("alice", 128)).rejects.toThrow('open console pages of user "alice"');
  } finally {
    rooms.stop();
  }
});

function planOf(valueBytes: number) {
  const writes = new PackedWrites();
  writes.push({ key: Uint8Array.of(1), value: new Uint8Array(valueBytes), base: 0n });
  const counts = {
    revision: 1,
    created: 0,
    changed: 0,
    same: 0,
    deleted: 0,
    skipped: 0,
    conflicts: 0,
    detached: 0,
    skips: { kept: 0, modified: 0, expired: 0, lock: 0 },
    bytes: 0,
  };
  return {
    ...counts,
    first: [],
    firstMerged: [],
    rollbacks: [],
    title: "",
    writes,
    forbidden: undefined,
    verb: "",
    done: "",
    fresh: true,
    facts: join([]),
  };
}

test("one user's plans evict only that user's plans", () => {
  const plans = new Plans("m1");
  const plan = planOf(0);
  const [ofBob, ofAlice] = [plans.keep(plan, 0, "bob"), plans.keep(plan, 0, "alice")];
  for (let count = 0; count < 256; count++) plans.keep(plan, 0, "alice");
  expect(plans.take(ofBob, 0)).toBe(plan);
  expect(() => plans.take(ofAlice, 0)).toThrow("was discarded");
  expect(() => plans.take(ofBob, 0)).toThrow("has expired or was already applied");
});

test("stored plans stay within their memory limit, and a plan that cannot be stored is refused", () => {
  const plans = new Plans("m1", 100_000);
  const [older, newer] = [plans.keep(planOf(60_000), 0, "alice"), plans.keep(planOf(45_000), 0, "alice")];
  expect(() => plans.take(older, 0)).toThrow(
    "discarded to free memory for newer previews. Nothing was written.",
  );
  expect(() => plans.keep(planOf(100_000), 0, "alice")).toThrow("this member's limit for previews is");
  expect(() => plans.keep(planOf(60_000), 0, "bob")).toThrow("previews of other users");
  expect(plans.take(newer, 0).writes.bytes).toBeWithin(45_000, 46_000);
});
