import { expect, test } from "bun:test";
import { hostOf, ipv4Of } from "./client-address";

test("IPv4 addresses are encoded as numbers, and all others as text", () => {
  const remotes = ["192.0.2.255:33188", "[2001:db8::1]:80", "@", ""];
  expect(remotes.map((remote) => ipv4Of(remote) || hostOf(remote))).toEqual([
    0xc00002ff,
    "2001:db8::1",
    "unix",
    "",
  ]);
});
