import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import type { StoreError } from "../../base/errors";
import { type Attempt, LoginThrottle } from "./login-throttle";

/** Here a password is its own hash. */
const hash = Buffer.from("right");
const otherConnection = { remote: "10.0.0.1:2" };

function world() {
  const clock = new VirtualClock();
  const compared: string[] = [];
  const throttle = new LoginThrottle(clock, (password, stored) => {
    compared.push(password);
    return Promise.resolve(password === Buffer.from(stored).toString());
  });
  const send = (password: string, more: Partial<Attempt> = {}) =>
    throttle
      .check({ remote: "10.0.0.1:1", user: "alice", hash, password, ...more })
      .catch((error: StoreError) => error.refusal);
  /** The answer, and how long it took. */
  const timed = (password: string, more?: Partial<Attempt>) => {
    const beginMs = clock.monotonicMs();
    return [clock.settle(send(password, more)), clock.monotonicMs() - beginMs];
  };
  let guesses = 0;
  const guess = (durationMs: number) =>
    Array.from({ length: durationMs }, () => {
      const answer = send(`guess ${guesses++}`);
      clock.run(1);
      return answer;
    });
  return { clock, compared, send, timed, guess };
}

test("of 1,000 guesses per second, ten are checked immediately and then one per second", () => {
  const { clock, compared, guess } = world();
  const answers = clock.settle(Promise.all(guess(5_000)));
  expect(compared.length).toBe(16);
  expect(answers.filter((answer) => answer === "tooManyLogins").length).toBe(5_000 - 16);
});

test("concurrent guesses get no additional attempts", () => {
  const { clock, compared, send } = world();
  clock.settle(Promise.all(Array.from({ length: 500 }, (_, at) => send(String(at)))));
  expect(compared.length).toBe(11);
});

test("valid logins are not throttled for a known connection, other users or other addresses", () => {
  const { timed, guess } = world();
  timed("right", otherConnection);
  void guess(1_500);
  for (const more of [otherConnection, { user: "bob" }, { remote: "10.0.0.2:1" }])
    expect(timed("right", more)).toEqual([true, 0]);
});

test("a first valid login during an attack gets the next password check", () => {
  const { clock, send, guess } = world();
  void guess(1_500);
  const answer = send("right", { remote: "10.0.0.1:2" });
  void guess(1_000);
  expect(clock.settle(answer)).toBe(true);
});

test("a password is compared once, however many clients send it, until it is changed", () => {
  const { clock, compared, send, timed } = world();
  const answers = Array.from({ length: 500 }, (_, port) => send("right", { remote: `10.0.0.1:${port}` }));
  expect(new Set(clock.settle(Promise.all(answers)))).toEqual(new Set([true]));
  expect(Array.from({ length: 11 }, () => timed("new")).at(-1)).toEqual([false, 1_000]);
  expect(compared).toEqual(["right", "new"]);
  const changed = { hash: Buffer.from("new") };
  expect([timed("new", changed)[0], timed("right", changed)[0]]).toEqual([true, false]);
});

test("a login from one address does not speed up guessing from another", () => {
  const { timed, guess } = world();
  timed("right", { remote: "10.0.0.2:1" });
  void guess(1_500);
  expect(timed("right")).toEqual(["tooManyLogins", 1_000]);
});

test.each([
  ["another connection of its address", otherConnection],
  ["the guessing connection, which a proxy may share", {}],
])("a correct guess is throttled after a login on %s", (_, client) => {
  const { timed, guess } = world();
  timed("right", client);
  void guess(1_500);
  expect(timed("right")).toEqual(["tooManyLogins", 1_000]);
});

test("a correct guess does not share the turn of a valid login", () => {
  const { clock, send, guess } = world();
  void guess(1_500);
  const answers = Promise.all([send("right", otherConnection), send("right")]);
  expect(clock.settle(answers)).toEqual([true, "tooManyLogins"]);
});

test("a client that repeats an outdated password does not delay the others at its address", () => {
  const { timed } = world();
  for (let attempt = 0; attempt < 100; attempt++) timed("outdated");
  for (const port of [2, 3, 4]) expect(timed("right", { remote: `10.0.0.1:${port}` })).toEqual([true, 0]);
});

test("unknown user names are throttled together, and failures expire after a minute", () => {
  const { clock, timed } = world();
  const unknown = (_: unknown, at: number) => timed("x", { user: `u${at}`, hash: undefined });
  expect(Array.from({ length: 11 }, unknown).slice(-2)).toEqual([
    [false, 0],
    [false, 1_000],
  ]);
  clock.run(60_000);
  expect(unknown("", 0)).toEqual([false, 0]);
});
