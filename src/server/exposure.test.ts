import { expect, test } from "bun:test";
import { parseCommandLine } from "../config/parse";
import { exposureOf } from "./exposure";

const plain = "--listen-client-urls=http://10.0.0.1:2379";
const tls = "--listen-client-urls=https://10.0.0.1:2379 --cert-file=c --key-file=k";
const peers = "--listen-peer-urls=https://10.0.0.1:2380";

test.each([
  ["--name=a", false, []],
  ["--listen-client-urls=unix:///run/keelson.sock", false, []],
  [plain, false, ["all keys", "unencrypted"]],
  [plain, true, ["unencrypted"]],
  [tls, false, ["all keys"]],
  [tls, true, []],
  [`${tls} --trusted-ca-file=a`, false, []],
  [`${peers} --peer-auto-tls`, true, ["act as a member"]],
  ["--peers=a,b --cluster-secret-file=s", true, ["unencrypted"]],
  ["--peers=a,b --cluster-secret-file=s --peer-auto-tls", true, []],
  [`${peers} --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a`, false, []],
])("%s, users %p", (flags, hasUsers, risks) => {
  const command = parseCommandLine(flags.split(" "), {});
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  const risk = exposureOf(command.options, hasUsers, "static")?.risk ?? "";
  expect([...(risk.match(/all keys|unencrypted|act as a member/g) ?? [])]).toEqual([...risks]);
});

test.each([
  ["static", /^Create certificates.*--certs-dir.*new cluster.*--secure/],
  ["managed", /^Start all members.*--secure/],
] as const)("the fix for a %s cluster names the recommended way to enable TLS", (deployment, fix) => {
  const command = parseCommandLine([plain], {});
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  expect(exposureOf(command.options, true, deployment)?.fix).toMatch(fix);
});
