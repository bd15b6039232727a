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

const resultOf = (line: string) => parseCommandLine(line.split(" "), {});
const refusalWith = (text: string) => ({ kind: "refused", line: expect.stringContaining(text) });
const secureCluster = "--peers=a,b,c --cluster-secret-file=s --secure";

test("--secure warns of an allow list that a client can avoid by logging in with a password", () => {
  const line = `${secureCluster} --client-cert-allowed-cn=a`;
  expect(resultOf(line)).toMatchObject({ warnings: [expect.stringContaining("does not restrict clients")] });
  expect(resultOf(`${line} --client-cert-auth`)).toMatchObject({ warnings: [] });
  expect(resultOf(`${secureCluster} --client-crl-file=l`)).toMatchObject({ warnings: [] });
});

test("--secure does not compare the certificate of a peer with its address", () => {
  expect(resultOf(secureCluster)).toMatchObject({ options: { peerTls: { checksClientAddress: false } } });
});

test("peers with auto TLS can have a CA if they present separate client certificates", () => {
  const line =
    "--listen-peer-urls=https://127.0.0.1:2 --peer-auto-tls --peer-trusted-ca-file=a --peer-client-cert-file=x --peer-client-key-file=y";
  expect(resultOf(line)).toMatchObject({ options: { peerTls: { needsClientCertificate: true } } });
});

test("a self-signed certificate is valid for at most 100 years", () => {
  expect(
    resultOf("--listen-client-urls=https://127.0.0.1:1 --auto-tls --self-signed-cert-validity=100").kind,
  ).toBe("server");
  expect(resultOf("--auto-tls --self-signed-cert-validity=101")).toMatchObject(refusalWith("out of range"));
});

const clientTls = "--listen-client-urls=https://127.0.0.1:1 --cert-file=c --key-file=k";
const peerTls = "--listen-peer-urls=https://127.0.0.1:2 --peer-cert-file=c --peer-key-file=k";

test.each([
  [`${clientTls} --client-cert-auth`, "--client-cert-auth: requires --trusted-ca-file"],
  [`${peerTls} --peer-client-cert-auth`, "--peer-client-cert-auth: requires --peer-trusted-ca-file"],
  [
    "--cert-file=c --key-file=k --trusted-ca-file=a --client-cert-auth",
    "use https in --listen-client-urls, or",
  ],
  ["--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a", "use https in --listen-peer-urls, or"],
  [
    "--cert-file=c --key-file=k --trusted-ca-file=a --listen-metrics-urls=https://127.0.0.1:1",
    "requires client TLS",
  ],
  ...[
    "client-cert-auth",
    "trusted-ca-file=a",
    "client-crl-file=l",
    "client-cert-allowed-cn=a",
    "client-cert-allowed-hostname=a",
  ].map((flag) => [`${peerTls} --${flag}`, `--${flag.split("=")[0]}: requires client TLS`]),
  ...[
    "client-cert-auth",
    "trusted-ca-file=a",
    "crl-file=l",
    "cert-allowed-cn=a",
    "cert-allowed-hostname=a",
  ].map((flag) => [`${clientTls} --peer-${flag}`, `--peer-${flag.split("=")[0]}: requires peer TLS`]),
  ["--cert-file=c --key-file=k", "--cert-file: encrypts nothing"],
  ["--peer-cert-file=c --peer-key-file=k", "--peer-cert-file: encrypts nothing"],
  ["--auto-tls", "no client URL uses TLS"],
  ["--peer-auto-tls", "no peer URL uses TLS"],
])("%s would protect nothing, and is refused", (line, text) => {
  expect(resultOf(line)).toMatchObject(refusalWith(text));
});

test("a plain URL beside an https one gets etcd's warnings", () => {
  const urls = "--listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:1";
  expect(resultOf(`${urls} --cert-file=c --key-file=k --trusted-ca-file=a --client-cert-auth`)).toMatchObject(
    {
      kind: "server",
      warnings: [
        expect.stringContaining("ignoring key and cert files"),
        expect.stringContaining("ignoring client cert auth"),
      ],
    },
  );
});

test("TLS files for an http URL in --join are refused on the first start", () => {
  expect(resultOf("--join=http://127.0.0.1:1 --cacert=a")).toMatchObject({
    options: { bootstrapProblem: expect.stringContaining("--join: has no https URL") },
  });
});

test.each([
  `${clientTls} --client-cert-auth --trusted-ca-file=a`,
  `${secureCluster} --client-cert-auth`,
  "--listen-client-urls=https://127.0.0.1:1 --auto-tls",
  "--client-cert-auth=false --trusted-ca-file= --peer-auto-tls=false --peer-cert-allowed-cn=",
])("%s gets no warning", (line) => {
  expect(resultOf(line)).toMatchObject({ kind: "server", warnings: [] });
});
