import { expect, test } from "bun:test";
import type { ErrorCause } from "./activity/error-causes";
import { Outcomes } from "./activity/outcomes";
import { fullVisibility, type Visibility } from "./activity/visibility";
import { failingRequests } from "./failing-requests";

const app = { client: "10.0.0.1", user: "", agent: "app/1" };
const stranger = { client: "192.0.2.9", user: "", agent: "curl/8" };

class Traffic {
  readonly outcomes = new Outcomes();

  /** For each second, serves `served` requests of the app, and fails as given. */
  run(
    seconds: number,
    served: number,
    ...failures: [number, ErrorCause, Parameters<Outcomes["failed"]>[1]][]
  ): this {
    for (let second = 0; second < seconds; second++) {
      this.outcomes.served += served;
      if (served > 0) this.outcomes.remember(app);
      for (const [count, cause, who] of failures)
        for (let at = 0; at < count; at++) this.outcomes.failed(cause, who);
      this.outcomes.tick();
    }
    return this;
  }

  member(name = "m1") {
    return { id: name, name, learner: false, ageMs: 0, silentMs: undefined, recent: this.outcomes.recent() };
  }

  judged(sight: Visibility = fullVisibility) {
    return failingRequests([this.member()], sight);
  }
}

const working = (): Traffic => new Traffic().run(10, 10);

test.each<ErrorCause>(["no-credentials", "bad-credentials", "learner"])(
  "a client that used to work is reported when it gets %s, until it works again",
  (cause) => {
    const traffic = working().run(6, 0, [10, cause, app]);
    expect(traffic.judged().obstacle).toMatchObject({
      cause: "clients-rejected",
      sentence: expect.stringMatching(
        /^50 of 50 requests to m1 failed in the last 5 s: .*, from 10.0.0.1 \(app\/1\)\.$/,
      ),
    });
    expect(traffic.run(5, 10).judged()).toEqual({});
  },
);

test("handshakes that a browser aborts are only mentioned, also on a cluster without clients", () => {
  const aborted = () => new Traffic().run(11, 0, [3, "tls", { client: app.client }]);
  expect(aborted().judged().obstacle?.cause).toBe("clients-rejected");
  const browsed = aborted();
  browsed.outcomes.rememberBrowser(app.client);
  expect(browsed.judged()).toEqual({ note: expect.stringContaining("TLS handshake failed") });
  // The operator has used the command line on the same machine before.
  const causeAt = (perSecond: number) => {
    const traffic = working().run(11, 0, [perSecond, "tls", { client: app.client }]);
    traffic.outcomes.rememberBrowser(app.client);
    return traffic.judged().obstacle?.cause;
  };
  expect([causeAt(2), causeAt(10)]).toEqual([undefined, "clients-rejected"]);
});

test("the handshakes of one command that retries until its timeout are only mentioned", () => {
  for (const traffic of [new Traffic(), working().run(60, 0)]) {
    expect(traffic.run(6, 0, [3, "tls", { client: app.client }]).judged().note).toContain(
      "TLS handshake failed",
    );
    for (let second = 0; second < 30; second++) expect(traffic.run(1, 0).judged().obstacle).toBeUndefined();
  }
});

test("rejected handshakes are matched with a client by its address", () => {
  expect(
    working()
      .run(11, 0, [2, "tls", { client: app.client }])
      .judged().obstacle?.sentence,
  ).toContain("TLS");
  expect(
    working()
      .run(11, 0, [2, "tls", { client: stranger.client }])
      .judged().obstacle,
  ).toBeUndefined();
});

test.each<ErrorCause>(["no-credentials", "bad-credentials", "rate-limited", "tls"])(
  "an unknown client's flood of %s is only a note while a client works, even from its address",
  (cause) => {
    for (const who of [stranger, app]) {
      const { obstacle, note } = working().run(60, 1, [1_000, cause, who]).judged();
      expect([obstacle, note]).toEqual([
        undefined,
        expect.stringContaining("5,000 recent requests were rejected"),
      ]);
    }
  },
);

test("unknown clients count only if no member serves any client; failed logins only after five minutes", () => {
  const rejected = new Traffic().run(5, 0, [10, "no-credentials", stranger]);
  expect(rejected.judged().obstacle?.cause).toBe("clients-rejected");
  expect(
    failingRequests([rejected.member(), working().member("m2")], fullVisibility).obstacle,
  ).toBeUndefined();
  const guessed = working().run(290, 0, [10, "bad-credentials", stranger]);
  expect(guessed.judged().obstacle).toBeUndefined();
  expect(guessed.run(10, 0, [10, "bad-credentials", stranger]).judged().obstacle?.cause).toBe(
    "clients-rejected",
  );
});

test("a client that retries every 5 s is noticed, and forgotten when it has stopped", () => {
  const traffic = working();
  for (let retry = 0; retry < 7; retry++) traffic.run(4, 0).run(1, 0, [1, "no-credentials", app]);
  expect(traffic.judged().obstacle?.sentence).toStartWith("6 of 6 requests to m1 failed in the last 30 s");
  expect(traffic.run(15, 0).judged()).toEqual({});
});

test("server errors count when they are the majority, and the connection limit always counts", () => {
  expect(working().run(5, 10, [9, "timeout", app]).judged()).toEqual({});
  expect(working().run(5, 10, [11, "timeout", app]).judged().obstacle?.cause).toBe("requests-failing");
  expect(working().run(5, 0, [100, "compacted", app], [100, "no-space", app]).judged()).toEqual({});
  expect(working().run(1, 1_000, [1, "connection-limit", stranger]).judged().obstacle?.reasons[0]).toContain(
    "ulimit",
  );
});

test("a user who may not see other clients gets the cause without the client's identity", () => {
  const traffic = working().run(6, 0, [10, "no-credentials", app]);
  expect(traffic.judged({ seesAll: false, sees: () => false }).obstacle?.sentence).toEndWith(
    "5 s: no credentials.",
  );
});

test("errors of any number of clients take bounded memory and are all counted", () => {
  const { outcomes } = new Traffic();
  for (let at = 0; at < 10_000; at++) outcomes.failed("no-credentials", { ...stranger, agent: `a${at}` });
  expect(outcomes.tick().length).toBeLessThan(100);
  const { failures } = outcomes.recent();
  expect(failures.length).toBeLessThan(20);
  expect(failures.reduce((sum, { count }) => sum + count, 0)).toBe(10_000);
});
