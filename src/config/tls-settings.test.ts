import { expect, test } from "bun:test";
import { parseCommandLine } from "./parse";

const secure = `--listen-client-urls=https://127.0.0.1:1 --cert-file=c --key-file=k --trusted-ca-file=a
  --listen-peer-urls=https://127.0.0.1:2 --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a`;

test.each([
  ["--client-crl-file=l", { clientTls: { crlFile: "l" }, peerTls: { crlFile: undefined } }],
  ["--peer-crl-file=l", { clientTls: { crlFile: undefined }, peerTls: { crlFile: "l" } }],
  ["--client-cert-allowed-hostname=a,b", { clientTls: { allowedHosts: ["a", "b"] } }],
  ["--peer-cert-allowed-hostname=a,b", { peerTls: { allowedHosts: ["a", "b"] } }],
  ["--peer-cert-allowed-cn=a,b", { peerTls: { allowedCommonNames: ["a", "b"] } }],
  ["--client-cert-file=x --client-key-file=y", { clientTls: { outgoing: { certFile: "x", keyFile: "y" } } }],
  [
    "--peer-client-cert-file=x --peer-client-key-file=y",
    { peerTls: { outgoing: { certFile: "x", keyFile: "y" } } },
  ],
  ["--peer-skip-client-san-verification", { peerTls: { checksClientAddress: false } }],
  ["--client-cert-auth", { namesUsers: true, peerTls: { checksClientAddress: true } }],
])("%s is applied to its listener", (flags, options) => {
  expect(parseCommandLine(`${secure} ${flags}`.split(/\s+/), {})).toMatchObject({ options });
});
