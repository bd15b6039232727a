import { expect, test } from "bun:test";
import { World } from "../../test/sim/world";
import { ownCall } from "../api/plain-call";
import { labelKind, labelRecordName } from "../state/label-record";
import { LabelService } from "./label";
import { RecordService } from "./records";

test("a label is set, renamed with its color, and removed", () => {
  const world = new World(1);
  const member = world.start();
  const label = new LabelService(member);
  expect(world.clock.settle(label.set("staging", undefined, ownCall)).color).toBe("blue");
  world.clock.settle(label.set("staging", "purple", ownCall));
  world.clock.settle(label.set("production", undefined, ownCall));
  expect(world.clock.settle(label.get())).toEqual({ name: "production", color: "purple" });
  const newer = { name: "a", color: "indigo" };
  world.clock.settle(new RecordService(member).put(labelKind, labelRecordName, newer, ownCall));
  expect(world.clock.settle(label.get())).toEqual({ name: "a", color: "gray" });
  world.clock.settle(label.remove(ownCall));
  expect(world.clock.settle(label.get())).toBeUndefined();
  world.clock.settle(member.stop());
});
