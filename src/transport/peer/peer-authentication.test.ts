import { expect, test } from "bun:test";
import { readArguments } from "../../config/arguments";
import { buildOptions } from "../../config/complete-options";
import { peerAuthenticationProblem } from "./peer-authentication";

const tls = "--peers a,b --peer-cert-file c --peer-key-file k";
const withCa = `${tls} --peer-trusted-ca-file ca`;

function problemOf(line: string, sharesCa: boolean): string | undefined {
  return peerAuthenticationProblem(buildOptions(readArguments(line.split(" ")), [], {}, "a"), sharesCa);
}

test.each([
  ["--listen-peer-urls http://10.0.0.1:2380", false],
  ["--peers 127.0.0.1:1,localhost:2", false],
  ["--peers a,b --cluster-secret-file s", false],
  [`${withCa} --cluster-secret-file s`, true],
  [withCa, false],
  [`${withCa} --peer-cert-allowed-cn a,b`, true],
])("accepts %s (shared CA: %p)", (line, sharesCa) => {
  expect(problemOf(line, sharesCa)).toBeUndefined();
});

test.each([
  ["--peers a,b", false, "without TLS"],
  ["--peers 127.0.0.1 --listen-peer-urls http://0.0.0.0:2380", false, "without TLS"],
  [`${withCa} --listen-peer-urls https://0.0.0.0:2380,http://0.0.0.0:2381`, false, "without TLS"],
  [`${withCa} --peers https://a:2380,http://b:2380`, false, "without TLS"],
  ["--peers a,b --peer-auto-tls", false, "not required to present a certificate"],
  [tls, false, "not required to present a certificate"],
  [withCa, true, "trust the same CA"],
])("refuses %s (shared CA: %p)", (line, sharesCa, cause) => {
  expect(problemOf(line, sharesCa)).toContain(cause);
});
