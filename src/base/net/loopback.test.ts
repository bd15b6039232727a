import { expect, test } from "bun:test";
import { isLoopbackClient, isLoopbackHost, isLoopbackUrl, isUnspecifiedHost } from "./loopback";

test("every spelling of a loopback host is recognised", () => {
  const hosts = ["127.0.0.1", "127.255.3.4", "::1", "[::1]", "0:0:0:0:0:0:0:1", "::ffff:127.0.0.1"];
  hosts.push("[::ffff:7f00:1]", "localhost", "LocalHost.");
  expect(hosts.filter((host) => !isLoopbackHost(host))).toEqual([]);
});

test("a name that only resembles loopback is not treated as loopback", () => {
  const hosts = ["127.example.com", "127.0.0.1.example.com", "localhost.example.com", "128.0.0.1", ""];
  hosts.push("1::1", "::11", "::ffff:10.0.0.1", "::ffff:7f:1", "0.0.0.0", "::");
  expect(hosts.filter(isLoopbackHost)).toEqual([]);
});

test("wildcard addresses are recognised", () => {
  const wildcards = ["0.0.0.0", "::", "[::]", "0:0:0:0:0:0:0:0"];
  expect([...wildcards, "::1", "10.0.0.0", "0", ""].filter(isUnspecifiedHost)).toEqual(wildcards);
});

test("a URL is classified by its host, and a Unix socket is local", () => {
  const local = ["http://127.0.0.1:2380", "https://[::1]:1", "unix:///run/k.sock", "unixs://k.sock:0"];
  const others = ["http://127.0.0.1@example.com", "http://example.com/127.0.0.1", "unix.example.com", "?"];
  expect([...local, ...others].filter(isLoopbackUrl)).toEqual(local);
  expect([undefined, "", "::ffff:127.0.0.1", "10.0.0.1"].map(isLoopbackClient)).toEqual([
    true,
    true,
    true,
    false,
  ]);
});
