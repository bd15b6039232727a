import { expect, test } from "bun:test";
import { refuse } from "../../base/errors";
import { SentForms } from "./sent-forms";

const done = { answer: { status: 303, headers: {} }, isDone: true };

test("a run is remembered unless it has certainly changed nothing", async () => {
  const forms = new SentForms("m1");
  const runs = {
    done: () => Promise.resolve(done),
    step: () => Promise.resolve({ ...done, isDone: false }),
    refused: () => Promise.reject(refuse("noSpace")),
    unknown: () => Promise.reject(refuse("timeout")),
    broken: () => Promise.reject(new Error("unexpected")),
  };
  await Promise.allSettled(Object.entries(runs).map(([key, run]) => forms.track(forms.newId(), key, run())));
  expect(Object.keys(runs).filter((key) => forms.find(key))).toEqual(["done", "unknown", "broken"]);
});

test("a form is unknown to another process, and once its run may have been forgotten", async () => {
  const forms = new SentForms("m1");
  const first = forms.newId();
  expect([forms.knows(first), new SentForms("m1").knows(first)]).toEqual([true, false]);
  await forms.track(first, "first", Promise.resolve(done));
  for (let count = 0; forms.find("first") !== undefined && count < 10_000; count++)
    await forms.track(forms.newId(), String(count), Promise.resolve(done));
  expect([forms.knows(first), forms.knows(forms.newId())]).toEqual([false, true]);
});
