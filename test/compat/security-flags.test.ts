/** The rarer security flags on running members: each lets in whom it should, and the log says why others are refused. */
import { afterEach, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, type ConnectionOptions } from "node:tls";
import { readClientTls } from "../../src/client/tls";
import { refusals } from "../../src/base/errors";
import { Auth, KV } from "../../src/proto/gen/etcd/rpc_pb";
import { type PairFiles, revocationList, TestCa } from "../../src/transport/tls/test-support";
import { Cluster, type ClusterMember } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn } from "../tools/users";

const authority = new TestCa(scratchDir("security-flags"));
const { caFile } = authority;
const serving = authority.issue("serving", { uses: ["server"] });
const good = authority.issue("good", { hosts: ["127.0.0.1", "good.test"] });
const elsewhere = authority.issue("elsewhere", { commonName: "good", hosts: ["127.0.0.9"] });
const revoked = authority.issue("revoked", { commonName: "good", hosts: ["127.0.0.1", "good.test"] });
const other = authority.issue("other");
const wrongName = "client certificate authentication failed";
const secure = (url: string): string => url.replace(/^http:/, "https:");

let cluster: Cluster;
afterEach(() => cluster.kill());

function flagsOf({ clientUrl, listenPeerUrl }: ClusterMember, more: readonly string[]): string[] {
  return [
    `--listen-client-urls=${clientUrl},${secure(clientUrl)}`,
    `--listen-peer-urls=${secure(listenPeerUrl)}`,
    ...["", "peer-"].flatMap((kind) => [
      `--${kind}cert-file=${serving.certFile}`,
      `--${kind}key-file=${serving.keyFile}`,
      `--${kind}trusted-ca-file=${caFile}`,
    ]),
    ...more,
  ];
}

async function start(...flags: readonly string[]) {
  cluster = new Cluster({ size: 1, kind: "keelson", advertisePeerUrl: (_, url) => secure(url) });
  const member = await cluster.newMember();
  cluster.founders = [member];
  await member.start({ flags: flagsOf(member, flags) });
  return { client: member.clientUrl, peer: member.listenPeerUrl };
}

/** Begins HTTP/2. Returns version and cipher if the member answers, and otherwise "refused". */
function greet(url: string, files: PairFiles, options: ConnectionOptions = {}): Promise<string> {
  const { hostname: host, port } = new URL(url);
  const tls = { ...readClientTls({ ...files, caFile }), ALPNProtocols: ["h2"], ...options };
  const socket = connect({ host, port: Number(port), ...tls }, () =>
    socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"),
  );
  return new Promise<string>((resolve) => {
    socket.on("data", () => resolve(`${socket.getProtocol()} ${socket.getCipher().name}`));
    for (const event of ["error", "close"]) socket.on(event, () => resolve("refused"));
  }).finally(() => socket.destroy());
}

async function expectRefused(kind: "client" | "peer", files: PairFiles, cause: string): Promise<void> {
  const { clientUrl, listenPeerUrl, server } = cluster.members[0]!;
  expect(await greet(kind === "client" ? clientUrl : listenPeerUrl, files)).toBe("refused");
  await until(`the log says "${cause}"`, () =>
    server!
      .log()
      .split("\n")
      .some((line) => line.includes(`on ${kind} endpoint`) && line.includes(cause)),
  );
}

test("allowed host names, revocation lists and the minimum TLS version apply on both ports", async () => {
  const list = join(authority.directory, "revoked.crl");
  writeFileSync(list, revocationList(readFileSync(revoked.certFile)));
  const kinds = ["client", "peer"] as const;
  const urls = await start(
    ...kinds.flatMap((kind) => [
      `--${kind}-cert-allowed-hostname=first.test,good.test`,
      `--${kind}-crl-file=${list}`,
    ]),
    "--tls-min-version=TLS1.3",
  );
  for (const kind of kinds) {
    expect(await greet(urls[kind], good)).toStartWith("TLSv1.3 ");
    expect(await greet(urls[kind], good, { maxVersion: "TLSv1.2" })).toBe("refused");
    await expectRefused(kind, other, wrongName);
    await expectRefused(kind, revoked, " revoked");
  }
});

test("allowed common names, the peer address check, the maximum TLS version and cipher suites apply", async () => {
  const urls = await start(
    "--peer-cert-allowed-cn=first,good",
    "--tls-max-version=TLS1.2",
    "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
  );
  for (const url of Object.values(urls)) {
    expect(await greet(url, good)).toBe("TLSv1.2 ECDHE-ECDSA-AES256-GCM-SHA384");
    expect(await greet(url, good, { minVersion: "TLSv1.3" })).toBe("refused");
    expect(await greet(url, good, { ciphers: "ECDHE-ECDSA-AES128-GCM-SHA256" })).toBe("refused");
  }
  await expectRefused("peer", other, wrongName);
  await expectRefused("peer", elsewhere, "valid for 127.0.0.9, not 127.0.0.1");
  for (const files of [other, elsewhere]) expect(await greet(urls.client, files)).toStartWith("TLSv1.2 ");
});

test("a member joins with separate client certificates, also for another address if that check is skipped", async () => {
  const flags = [
    `--client-cert-file=${good.certFile}`,
    `--client-key-file=${good.keyFile}`,
    `--peer-client-cert-file=${elsewhere.certFile}`,
    `--peer-client-key-file=${elsewhere.keyFile}`,
    "--peer-skip-client-san-verification",
  ];
  const urls = await start(...flags);
  for (const url of Object.values(urls)) expect(await greet(url, serving)).toBe("refused");
  const joiner = await cluster.newMember();
  await joiner.start({
    begin: [
      "--name=joiner",
      `--join=${secure(urls.client)}`,
      `--initial-advertise-peer-urls=${joiner.peerUrl}`,
    ],
    flags: flagsOf(joiner, flags),
  });
  const client = new GrpcClient(joiner.clientUrl);
  await until(
    "the new member takes a put",
    async () => (await client.unary(KV.method.put, { key: Buffer.from("a") })).ok,
  );
  client.close();
});

test("an unused token expires after --auth-token-ttl", async () => {
  const urls = await start("--auth-token-ttl=2", "--bcrypt-cost=4");
  const client = new GrpcClient(urls.client);
  await enableUsers(client);
  let login = {};
  await until("a new token is accepted", async () => {
    login = await loggedIn(client, "root");
    return (await client.unary(Auth.method.userList, {}, login)).ok;
  });
  // Asking earlier would prolong the token.
  await Bun.sleep(3_500);
  expect(await client.unary(Auth.method.userList, {}, login)).toMatchObject(refusals.invalidAuthToken);
  client.close();
});
