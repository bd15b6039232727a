import { expect, test } from "bun:test";

import { parseClientEndpoints } from "./client-endpoints";

test.each([
  ["127.0.0.1:2379", ["http://127.0.0.1:2379"]],
  ["store.example", ["http://store.example:2379"]],
  ["http://store.example, https://a:1/", ["http://store.example", "https://a:1/"]],
  ["[::1]:5,::1,", ["http://[::1]:5", "http://[::1]:2379"]],
  ["unix:///run/k.sock", ["unix:///run/k.sock"]],
])("%s", (text, endpoints) => {
  expect(parseClientEndpoints(text)).toEqual(endpoints);
});

test.each(["", ",", "ftp://a", "a b:1", "http://", "a:99999"])("%j is refused", (text) => {
  expect(() => parseClientEndpoints(text)).toThrow();
});
