import { expect, test } from "bun:test";
import type { Call } from "../../api/call";
import { ownCall } from "../../api/plain-call";
import { confirming } from "./protection";

test("a confirmed call is still attributed to its client in traces", () => {
  const origin = { remote: "127.0.0.1:1", userAgent: "curl", trace: {} as Call["trace"] };
  const { remote, userAgent, trace } = confirming({ ...ownCall, ...origin }, ["a/"]);
  expect({ remote, userAgent, trace }).toEqual(origin);
});
