import { expect, test } from "bun:test";
import { refusals } from "../base/errors";
import { FakeCall } from "../service/test-support";
import { Gate } from "./gate";

/** Tasks that run until the test ends them. */
class Tasks {
  readonly started: number[] = [];
  readonly #ends = new Map<number, (error?: Error) => void>();

  begin(gate: Gate, id: number, caller?: FakeCall): Promise<number> {
    return gate.pass(async () => {
      this.started.push(id);
      await new Promise<void>((resolve, reject) =>
        this.#ends.set(id, (error) => (error === undefined ? resolve() : reject(error))),
      );
      return id;
    }, caller);
  }

  end(id: number, error?: Error): void {
    this.#ends.get(id)!(error);
  }
}

test("tasks run in order within the concurrency limit, and a failed task releases its slot", async () => {
  const gate = new Gate(2);
  const tasks = new Tasks();
  const outcomes = [0, 1, 2, 3].map((id) => tasks.begin(gate, id));
  await Promise.resolve();
  expect(tasks.started).toEqual([0, 1]);
  tasks.end(0, new Error("failed"));
  await expect(outcomes[0]).rejects.toThrow("failed");
  await Promise.resolve();
  expect(tasks.started).toEqual([0, 1, 2]);
  tasks.end(1);
  tasks.end(2);
  await Promise.all([outcomes[1], outcomes[2]]);
  await Promise.resolve();
  tasks.end(3);
  expect(await outcomes[3]).toBe(3);
});

test("a cancelled caller leaves the queue immediately, and its task never starts", async () => {
  const gate = new Gate(1);
  const tasks = new Tasks();
  const first = tasks.begin(gate, 0);
  const leaving = new FakeCall();
  const left = tasks.begin(gate, 1, leaving);
  const last = tasks.begin(gate, 2, new FakeCall());
  expect(gate.waiting).toBe(2);
  leaving.cancel();
  expect(gate.waiting).toBe(1);
  await expect(left).rejects.toThrow(refusals.canceled.text);
  await expect(tasks.begin(gate, 3, leaving)).rejects.toThrow(refusals.canceled.text);
  tasks.end(0);
  await first;
  await Promise.resolve();
  expect(tasks.started).toEqual([0, 2]);
  tasks.end(2);
  await last;
});

test("a task is refused while the queue is full, and accepted again afterwards", async () => {
  const gate = new Gate(1, 2);
  const tasks = new Tasks();
  const callers = [0, 1, 2].map(() => new FakeCall());
  const outcomes = callers.map((caller, id) => tasks.begin(gate, id, caller));
  await expect(tasks.begin(gate, 3)).rejects.toThrow(refusals.overloaded.text);
  callers[1]!.cancel();
  await expect(outcomes[1]).rejects.toThrow(refusals.canceled.text);
  const late = tasks.begin(gate, 4);
  for (const id of [0, 2, 4]) {
    tasks.end(id);
    await Bun.sleep(0);
  }
  expect(await Promise.all([outcomes[0], outcomes[2], late])).toEqual([0, 2, 4]);
});

test("a client that has filled the slots and the queue does not lock out another", async () => {
  const { promise: held, resolve: release } = Promise.withResolvers<void>();
  const started: string[] = [];
  const pass = (gate: Gate, user: string) =>
    gate.pass(() => (started.push(user), held), {
      caller: { kind: "certificate", user },
      canceled: false,
      onCancel() {},
    });
  const [plain, spare] = [new Gate(1, 1), new Gate(1, 1, true)];
  const outcomes = Promise.allSettled(
    [plain, spare].flatMap((gate) => ["a", "a", "a", "b"].map((user) => pass(gate, user))),
  );
  expect(started).toEqual(["a", "a", "b"]);
  release();
  const ofOneGate = ["fulfilled", "fulfilled", "rejected", "fulfilled"];
  expect<string[]>((await outcomes).map(({ status }) => status)).toEqual([...ofOneGate, ...ofOneGate]);
});
