import { expect, test } from "bun:test";
import { PlainCall } from "../api/plain-call";
import type { BodyWriter } from "../api/http/answer";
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

test("one user's plans evict only that user's plans", () => {
  const plans = new Plans("m1");
  const counts = {
    revision: 1,
    created: 0,
    changed: 0,
    same: 0,
    deleted: 0,
    skipped: 0,
    conflicts: 0,
    detached: 0,
    bytes: 0,
  };
  const plan = {
    ...counts,
    first: [],
    writes: [],
    forbidden: undefined,
    verb: "",
    done: "",
    fresh: true,
    facts: join([]),
  };
  const [ofBob, ofAlice] = [plans.keep(plan, 0, "bob"), plans.keep(plan, 0, "alice")];
  for (let count = 0; count < 256; count++) plans.keep(plan, 0, "alice");
  expect(plans.take(ofBob, 0)).toBe(plan);
  expect(() => plans.take(ofAlice, 0)).toThrow("has expired");
});
