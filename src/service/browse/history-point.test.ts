import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { ownCall } from "../../api/plain-call";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { HistoryService } from "./history";
import { type PointContext, resolvePoint } from "./history-point";

const minuteMs = 60_000;

test.each([60, -60])(
  "a relative time is exact or rejected after a clock jump of %d minutes",
  async (minutes) => {
    const world = new World(1);
    const member = world.start();
    const { clock } = world;
    const services = {
      store: member.state,
      history: new HistoryService(member),
    } as unknown as PointContext["services"];
    const resolve = (text: string) =>
      resolvePoint({ services, call: ownCall, nowMs: clock.wallMs() + world.wallSkewMs }, text);
    const put = () => {
      const { operation } = create(CommandSchema, {
        operation: { case: "put", value: { key: Uint8Array.of(1) } },
      });
      return clock.settle(member.write(operation)).revision;
    };
    // A jump soon after the start would make all earlier times uncertain.
    clock.run(16 * minuteMs);
    const revision = put();
    clock.run(4 * minuteMs);
    put();
    clock.run(minuteMs);
    world.wallSkewMs = minutes * minuteMs;
    clock.run(minuteMs);
    // After a jump back, the system clock passes that time again, so it is ambiguous.
    expect(await resolve("5 min ago")).toMatchObject(
      minutes > 0 ? { revision } : { message: expect.stringContaining("uncertain") },
    );
    // Log time follows the jump after ten minutes.
    clock.run(11 * minuteMs);
    expect(await resolve("16 min ago")).toMatchObject({
      message: expect.stringContaining("has jumped since then"),
    });
    clock.settle(member.stop());
  },
);
