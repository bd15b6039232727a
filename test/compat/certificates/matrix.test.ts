/** Compares which certificates etcd and Keelson accept from clients, members and servers. `cases.ts` lists the differences. */
import { afterAll, afterEach, describe, expect, test } from "bun:test";
import { type ChildProcess, spawn } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { type AddressInfo, connect as connectTcp } from "node:net";
import { join } from "node:path";
import {
  connect,
  type ConnectionOptions,
  createServer,
  type Server as TlsServer,
  type TLSSocket,
} from "node:tls";
import { dial } from "../../../src/client/dial";
import { fetchMember } from "../../../src/client/direct-fetch";
import { callsAs } from "../../../src/bootstrap/join-login";
import { badCertificateNotice } from "../../../src/transport/tls/rejections";
import { killAtExit } from "../../tools/children";
import { ensureEtcd } from "../../tools/etcd";
import { runToEnd } from "../../tools/install";
import {
  freePorts,
  keelsonCommand,
  scratchDir,
  type Server,
  startEtcd,
  startKeelson,
} from "../../tools/server";
import { until } from "../../tools/until";
import { type Case, cases, mustAccept, type Product, type Role } from "./cases";
import { ecKey, issue, keyPem, newCa, newLeaf, rsaKey, saved } from "./issue";

const ca = newCa();
const own = newLeaf(ca);
const ownFiles = { certFile: saved(own.pem), keyFile: saved(keyPem(own.key)) };
const caFile = saved(Buffer.from([ca.pem, ...cases.map(({ trusted }) => trusted)].join(""), "latin1"));
const flagsFor = (prefix: "" | "peer-", { certFile, keyFile } = ownFiles): string[] => [
  `--${prefix}cert-file=${certFile}`,
  `--${prefix}key-file=${keyFile}`,
  `--${prefix}trusted-ca-file=${caFile}`,
  `--${prefix}client-cert-auth`,
];

const servers: Server[] = [];
const children: ChildProcess[] = [];
const listeners: TlsServer[] = [];
async function cleanUp(): Promise<void> {
  for (const child of children.splice(0)) child.kill("SIGKILL");
  for (const listener of listeners.splice(0)) listener.close();
  await Promise.all(servers.splice(0).map((server) => server.kill()));
}
afterEach(cleanUp);
afterAll(cleanUp);

function launch([program, ...words]: readonly string[]): void {
  const child = spawn(program!, words, { stdio: "ignore" });
  killAtExit(child);
  children.push(child);
}

/** Starts a single member with mutual TLS on a client port and on the peer port. */
async function startMember(start: typeof startKeelson, more: readonly string[] = [], files = ownFiles) {
  const [port = 0, client = 0, peer = 0] = await freePorts(3);
  const peerUrl = `https://127.0.0.1:${peer}`;
  const flags = [
    ["--name=m", `--initial-cluster=m=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
    [
      `--listen-peer-urls=${peerUrl}`,
      `--listen-client-urls=http://127.0.0.1:${port},https://127.0.0.1:${client}`,
    ],
    [...flagsFor("", files), ...flagsFor("peer-"), ...more],
  ].flat();
  const server = await start({ port, flags });
  servers.push(server);
  return { server, client, peer };
}

/** Requests /version. Returns the server's serial number if it answers. */
function ask(port: number, options: ConnectionOptions): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: "127.0.0.1", rejectUnauthorized: false, ...options });
    let serial: string | undefined;
    socket.on("secureConnect", () => {
      serial = socket.getPeerCertificate().serialNumber;
      socket.write("GET /version HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    });
    socket.once("data", (chunk) => {
      resolve(String(chunk).startsWith("HTTP/1.1 200") ? serial : undefined);
      socket.destroy();
    });
    socket.on("error", () => resolve(undefined));
    socket.on("close", () => resolve(undefined));
  });
}

/** Names the cases whose verdict is not the expected one. */
async function mistakes(
  product: Product,
  role: Role,
  isAccepted: (one: Case) => boolean | Promise<boolean>,
): Promise<string[]> {
  const found: string[] = [];
  for (const one of cases) {
    const accepted = await isAccepted(one);
    if (accepted !== mustAccept(product, one, role))
      found.push(`${accepted ? "accepts" : "rejects"} ${one.name}`);
  }
  return found;
}

/** Starts a TLS server for each case. Returns their URLs. */
async function serveCases(connected: (one: Case, socket: TLSSocket) => void, failed?: (one: Case) => void) {
  const urls = new Map<Case, string>();
  for (const one of cases) {
    const listener = createServer(
      { cert: one.cert, key: one.key, ALPNProtocols: ["h2", "http/1.1"] },
      (socket) => {
        socket.on("error", () => socket.destroy());
        connected(one, socket);
      },
    );
    listener.on("tlsClientError", () => failed?.(one));
    listeners.push(listener);
    await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
    urls.set(one, `https://${one.host}:${(listener.address() as AddressInfo).port}`);
  }
  return urls;
}

/** Lets a process connect to the servers of all cases. It has accepted a server if it sends a request there. */
async function mistakesOfProcess(product: Product, command: (urls: string[]) => string[]): Promise<string[]> {
  const [accepted, ended] = [new Set<Case>(), new Set<Case>()];
  const urls = await serveCases(
    (one, socket) => {
      const counts = product === "etcd" || socket.alpnProtocol === "h2";
      socket.once("data", (chunk) => {
        if (counts && String(chunk) !== badCertificateNotice) accepted.add(one);
        socket.destroy();
      });
      socket.on("close", () => counts && ended.add(one));
    },
    (one) => ended.add(one),
  );
  launch(command([...urls.values()]));
  await until("every server was tried", () => ended.size === cases.length, 90_000);
  // On a busy machine, a first attempt can time out. The assertion names what is still missing afterwards.
  const isComplete = () => cases.every((one) => accepted.has(one) || !mustAccept(product, one, "server"));
  await Promise.allSettled([until("all valid servers are accepted", isComplete, 90_000)]);
  return mistakes(product, "server", (one) => accepted.has(one));
}

describe.each([
  ["etcd", startEtcd],
  ["Keelson", startKeelson],
] as const)("%s", (product, start) => {
  test("verifies clients and members that connect to it", async () => {
    const ports = await startMember(start);
    for (const role of ["client", "peer"] as const) {
      for (const maxVersion of ["TLSv1.3", "TLSv1.2"] as const) {
        const isAccepted = async ({ cert, key }: Case) =>
          (await ask(ports[role], { cert, key, maxVersion })) !== undefined;
        expect({ role, maxVersion, mistakes: await mistakes(product, role, isAccepted) }).toEqual({
          role,
          maxVersion,
          mistakes: [],
        });
      }
      expect(await ask(ports[role], {})).toBeUndefined();
    }
  });

  test("verifies the members that it connects to", async () => {
    const program = product === "etcd" ? [(await ensureEtcd()).etcd] : keelsonCommand();
    const [client, peer] = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`);
    const command = (urls: string[]) => [
      ...program,
      `--data-dir=${join(scratchDir("matrix"), "data")}`,
      ...flagsFor(""),
      ...flagsFor("peer-"),
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      "--name=m0",
      `--initial-cluster=${[peer, ...urls].map((url, at) => `m${at}=${url}`).join()}`,
    ];
    expect(await mistakesOfProcess(product, command)).toEqual([]);
  });

  test("matches host names", async () => {
    const { client } = await startMember(start, ["--client-cert-allowed-hostname=app.db.example.test"]);
    const names = {
      "app.db.example.test": true,
      "APP.Db.example.test": true,
      "*.db.example.test": true,
      "*.example.test": false,
      "*.app.db.example.test": false,
      "a*.db.example.test": false,
      "app.*.example.test": false,
      "app.db.example.test.": false,
      ".db.example.test": false,
      "*": false,
    };
    for (const [name, isAccepted] of Object.entries(names)) {
      const leaf = issue(ca, {
        subject: "/CN=app.db.example.test",
        extensions: [`subjectAltName=DNS:${name}`],
      });
      const answer = await ask(client, { cert: leaf.pem, key: keyPem(leaf.key) });
      expect([name, answer !== undefined]).toEqual([name, isAccepted]);
    }
  });

  test("reads its certificate and key in commonly saved forms", async () => {
    const files = { certFile: saved(own.pem), keyFile: saved(keyPem(own.key)) };
    const { client } = await startMember(start, [], files);
    const [ec, rsa] = [ecKey(), rsaKey()];
    const parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    const relabelled = keyPem(rsa).replaceAll("PRIVATE", "RSA PRIVATE");
    for (const [name, key, save] of [
      ["SEC 1 after its parameters", ec, (pem) => [pem, parameters + keyPem(ec, "sec1")]],
      ["PKCS #1", rsa, (pem) => [pem, keyPem(rsa, "pkcs1")]],
      ["PKCS #8 with the label of PKCS #1", rsa, (pem) => [pem, relabelled]],
      ["both in one file", ec, (pem) => [keyPem(ec) + pem + ca.pem, pem + keyPem(ec)]],
      ["no final line end", ec, (pem) => [pem.trim(), keyPem(ec).trim()]],
      ["Windows line ends", ec, (pem) => [pem, keyPem(ec)].map((text) => text.replaceAll("\n", "\r\n"))],
      ["Latin-1 comments", ec, (pem) => [pem, keyPem(ec)].map((text) => `friendlyName: \u00fc\n${text}`)],
    ] satisfies [string, unknown, (pem: string) => string[]][]) {
      const { pem } = newLeaf(ca, { key });
      const [certText, keyText] = save(pem);
      writeFileSync(files.certFile, certText!, "latin1");
      writeFileSync(files.keyFile, keyText!, "latin1");
      const served = await ask(client, { cert: own.pem, key: keyPem(own.key) });
      expect([name, served]).toEqual([name, new X509Certificate(pem).serialNumber]);
    }
  });

  test("forms a cluster with RSA certificates that lack digitalSignature", async () => {
    const leaf = newLeaf(ca, { key: rsaKey(), extensions: ["keyUsage=keyEncipherment,dataEncipherment"] });
    const files = { certFile: saved(leaf.pem), keyFile: saved(keyPem(leaf.key)) };
    const ports = await freePorts(6);
    const url = (at: number): string => `https://127.0.0.1:${ports[at]}`;
    const members = [0, 1].map((at) =>
      start({
        port: ports[4 + at]!,
        readyTimeoutMs: 60_000,
        flags: [
          [`--name=m${at}`, `--initial-cluster=m0=${url(0)},m1=${url(1)}`],
          [`--listen-peer-urls=${url(at)}`, `--initial-advertise-peer-urls=${url(at)}`],
          [`--listen-client-urls=http://127.0.0.1:${ports[4 + at]},${url(2 + at)}`],
          [...flagsFor("", files), ...flagsFor("peer-", files)],
        ].flat(),
      }),
    );
    servers.push(...(await Promise.all(members)));
    const { etcdctl } = await ensureEtcd();
    const put = ({ certFile, keyFile }: typeof files, timeout: string) =>
      Bun.spawn(
        [
          etcdctl,
          `--endpoints=${url(2)}`,
          `--cacert=${saved(ca.pem)}`,
          `--cert=${certFile}`,
          `--key=${keyFile}`,
          `--command-timeout=${timeout}`,
          `--dial-timeout=${timeout}`,
          "put",
          "a",
          "b",
        ],
        { stdout: "ignore", stderr: "ignore" },
      ).exited;
    expect(await put(ownFiles, "30s")).toBe(0);
    if (product === "etcd") return expect(await put(files, "30s")).toBe(0);
    const flags = [
      `--endpoints=${url(2)}`,
      `--cacert=${saved(ca.pem)}`,
      `--cert=${ownFiles.certFile}`,
      `--key=${ownFiles.keyFile}`,
    ];
    for (const words of [["health"], ["ctl", "get", "a"]])
      runToEnd([...keelsonCommand(), ...words, ...flags]);
    // The one difference: the runtime aborts the handshake of a client with such a certificate. The log gives the fix.
    const log = () => servers[0]!.log();
    expect(log()).toContain(`${files.certFile} lacks the key usage digitalSignature`);
    await ask(ports[0]!, { cert: leaf.pem, key: keyPem(leaf.key) });
    await until("the rejection is logged", () => /reissue it with keyUsage.*rejected connection/.test(log()));
  });
});

test("etcdctl verifies servers", async () => {
  const { etcdctl } = await ensureEtcd();
  const trusted = saved(Buffer.from(cases.map((one) => one.trusted).join(""), "latin1"));
  const patient = ["--dial-timeout=120s", "--command-timeout=120s"];
  const command = (urls: string[]) => [
    etcdctl,
    `--endpoints=${urls.join()}`,
    `--cacert=${trusted}`,
    ...patient,
    "get",
    "a",
  ];
  expect(await mistakesOfProcess("etcd", command)).toEqual([]);
});

test("Keelson's commands verify servers, and send nothing to one that they reject", async () => {
  const member = await startKeelson();
  servers.push(member);
  const received = new Map<Case, string>();
  const urls = await serveCases((one, socket) => {
    const plain = connectTcp(member.port, "127.0.0.1").on("error", () => socket.destroy());
    socket.on("data", (chunk: Buffer) =>
      received.set(one, (received.get(one) ?? "") + chunk.toString("latin1")),
    );
    socket.on("close", () => plain.destroy());
    socket.pipe(plain).pipe(socket);
  });
  const tls = { caFile: saved(Buffer.from(cases.map((one) => one.trusted).join(""), "latin1")) };
  const succeeds = (call: Promise<unknown>) =>
    call.then(
      () => true,
      () => false,
    );
  const clients = {
    async ctl(url: string) {
      const dialed = await dial([url], { tls, dialTimeoutMs: 30_000 }, () => {});
      dialed?.connection.close();
      return dialed !== undefined;
    },
    join: (url: string) =>
      succeeds(
        callsAs({ user: "root", password: "secret", passwordFile: undefined }, tls)(
          url,
          "memberList",
          {},
          30_000,
        ),
      ),
    rest: (url: string) => succeeds(fetchMember(url, "/secret", {}, tls).then((answer) => answer.text())),
  };
  for (const [client, call] of Object.entries(clients)) {
    expect([client, await mistakes("Keelson", "server", (one) => call(urls.get(one)!))]).toEqual([
      client,
      [],
    ]);
  }
  expect(
    await mistakes("Keelson", "server", (one) => received.get(one)?.includes("secret") === true),
  ).toEqual([]);
});
