import { expect, test } from "bun:test";
import { World } from "../../test/sim/world";
import { ownCall } from "../api/plain-call";
import { refusals } from "../base/errors";
import { noteKind } from "../state/test-support";
import { RecordService } from "./records";

test("a record is put, read and deleted through the log", () => {
  const world = new World(1);
  const member = world.start();
  const records = new RecordService(member);
  const version = world.clock.settle(records.put(noteKind, "a", "1", ownCall, 0));
  expect(world.clock.settle(records.get(noteKind, "a"))).toEqual({ name: "a", value: "1", version });
  expect(() => world.clock.settle(records.delete(noteKind, "a", ownCall, version + 1))).toThrow(
    refusals.recordChanged.text,
  );
  world.clock.settle(records.delete(noteKind, "a", ownCall, version));
  expect(records.local(noteKind)).toEqual([]);
  world.clock.settle(member.stop());
});
