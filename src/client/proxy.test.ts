import { expect, test } from "bun:test";
import { proxyFor } from "./proxy";

test.each([
  ["db.example.test:2379", "", true],
  ["db.example.test:2379", "other.test, ample.test", true],
  ["db.example.test:2379", "db.example.test:1", true],
  ["db.example.test:2379", "*", false],
  ["db.example.test:2379", "other.test,.example.test", false],
  ["db.example.test:2379", "*.EXAMPLE.test:2379", false],
  ["db.example.test:2379", "example.test", false],
  ["db.example.test:2379", "db.example.test:2379", false],
  ["db.example.test:2379", "0.0.0.0/0, :2379", true],
  ["example.test", ".example.test", true],
  ["10.1.2.3:9000", "10.0.0.0/8", false],
  ["10.1.2.3:9000", "10.9.9.9/8", false],
  ["10.1.2.3:9000", "10.1.2.3:9000", false],
  ["10.1.2.3:9000", "10.0.0.0/16, 10.0.0.0/33, ::/0, 2.3, 10.1.2.3:1, x/8", true],
  ["[fd00::1]:9000", "fd00::/8", false],
  ["[fd00::1]:9000", "fd00:0::1", false],
  ["[fd00::1]:9000", "[fd00::1]:9000", false],
  ["[fd00::1]:9000", "[fd00::1]:1, fc00::/8, fd00::/129", true],
])("for %s with no_proxy=%p, the proxy is used: %p", (authority, list, isUsed) => {
  const environment = { HTTPS_PROXY: "https:3128", http_proxy: "http://http:3128", no_proxy: list };
  for (const scheme of ["http", "https"]) {
    const proxy = proxyFor(new URL(`${scheme}://${authority}`), environment);
    expect(proxy?.href).toBe(isUsed ? `http://${scheme}:3128/` : undefined);
  }
});
