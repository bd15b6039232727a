import { expect, test } from "bun:test";

import { socketPathOf, socketProblemOf } from "./socket-url";

test.each([
  ["unix:///run/k.sock", "/run/k.sock"],
  ["unixs:///run/k.sock", "/run/k.sock"],
  ["unix://localhost:2379", "localhost:2379"],
  ["unix://run/a%20b.sock", "run/a b.sock"],
  ["http://localhost:2379", undefined],
])("%s is the file %p", (url, path) => {
  expect(socketPathOf(url)).toBe(path);
});

test.each([
  ["http://localhost:2379", undefined],
  ["unix://localhost:2379", undefined],
  [
    "unix://a%zz",
    "a percent sign must be followed by two hexadecimal digits; use %25 for a literal percent sign",
  ],
  ["unix://", "the socket path is missing"],
  ["unix:///run/%00", "the path must not contain a zero byte"],
  [`unix:///${"a".repeat(107)}`, "the socket path must not exceed 107 bytes"],
])("%s has the problem %p", (url, problem) => {
  expect(socketProblemOf(url)).toBe(problem!);
  // URLs that come from the cluster may have the same mistakes. `socketPathOf` must not throw for them.
  socketPathOf(url);
});
