import { expect, test } from "bun:test";
import { Cancelable } from "./cancelable";

class Work extends Cancelable {
  readonly failures: unknown[] = [];

  protected override listenerFailed(error: unknown): void {
    this.failures.push(error);
  }
}

test("each listener is notified of cancellation once, even if added late or after one that throws", () => {
  const work = new Work();
  const heard: string[] = [];
  const failure = new Error("a listener failed");
  work.onCancel(() => heard.push("first"));
  work.onCancel(() => {
    throw failure;
  });
  work.onCancel(() => heard.push("second"));
  expect([work.canceled, heard]).toEqual([false, []]);
  work.cancel();
  work.cancel();
  work.onCancel(() => heard.push("late"));
  expect([work.canceled, heard]).toEqual([true, ["first", "second", "late"]]);
  expect(work.failures).toEqual([failure]);
});
