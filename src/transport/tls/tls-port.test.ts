/** Ports with TLS: who gets in, who is told what, and what changes while they serve. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { createPrivateKey, randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { create } from "@bufbuild/protobuf";
import { bindMethods } from "../../api/methods";
import { pem } from "../../base/crypto/certificate";
import { CapturingLogger } from "../../base/test-support";
import { RangeResponseSchema } from "../../proto/gen/etcd/rpc_pb";
import type { TlsSettings } from "../../config/server-options";
import { GrpcServer } from "../grpc/server";
import { until } from "../../../test/tools/until";
import { grpcHeaders, message, raw, tcp } from "../grpc/test-support";
import { type Listener, listen } from "../listener";
import { dial, targetOf } from "../peer/dial";
import { systemClock } from "../../base/system";
import { verifiedCertificateOf } from "./client-check";
import { namesOfAddress } from "./hosts-file";
import { Issuer } from "./issuer";
import { Rejections } from "./rejections";
import { peerDialTls } from "./security";
import { revocationList, TestCa, tlsSettings } from "./test-support";
import { TlsAcceptor } from "./tls-acceptor";
import { TlsFiles } from "./tls-files";

let directory: string;
let authority: TestCa;
const closers: (() => Promise<void> | void)[] = [];

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-tls-port-"));
  authority = new TestCa(directory);
});
afterAll(() => rmSync(directory, { recursive: true }));
afterEach(async () => {
  for (const close of closers.splice(0).toReversed()) await close();
});

interface Port {
  readonly listener: Listener;
  readonly files: TlsFiles;
  readonly log: CapturingLogger;
  readonly port: number;
}

async function open(
  more: Partial<TlsSettings> = {},
  urls = ["https://127.0.0.1:0"],
  handshakeTimeoutMs = 60_000,
  issuer?: Issuer,
): Promise<Port> {
  const log = new CapturingLogger();
  const kv = { range: () => create(RangeResponseSchema, { count: 7n }) };
  const grpc = new GrpcServer({ methods: bindMethods({ kv }) });
  closers.push(() => grpc.stop(0));
  const http = createHttpServer((request, response) => {
    const { encrypted = false } = request.socket as Socket & { encrypted?: boolean };
    response.end(`${request.url} ${encrypted} ${verifiedCertificateOf(request.socket)?.commonName}`);
  });
  const rejections = new Rejections(log, "client");
  const files = new TlsFiles(tlsSettings(authority.issue("server"), more), log, "client", issuer);
  const settings = { files, rejections, protocols: ["http/1.1", "h2"] as const, handshakeTimeoutMs };
  const listener = await listen({
    urls,
    grpc,
    http,
    rejections,
    tls: (secured) => new TlsAcceptor(settings, secured),
  });
  closers.push(() => listener.close());
  return { listener, log, files, port: Number(new URL(listener.urls[0]!).port) };
}

/** The options of a client with a certificate of its own. */
function client(name: string, issuer = authority, request: Parameters<TestCa["issue"]>[1] = {}) {
  const { certFile, keyFile } = issuer.issue(name, request);
  return { ca: authority.certificate, cert: readFileSync(certFile), key: readFileSync(keyFile) };
}

/** Sends a request over HTTP/1.1. Resolves with everything that came back, or with "" when the port hung up. */
function ask(port: number, options: ConnectionOptions): Promise<string> {
  return new Promise((resolve) => {
    let text = "";
    const socket = connect({ port, host: "127.0.0.1", ca: authority.certificate, ...options });
    socket.on("secureConnect", () => socket.write("GET /x HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"));
    socket.on("data", (chunk) => (text += String(chunk)));
    socket.on("error", () => {});
    socket.on("close", () => resolve(text));
  });
}

const errors = ({ log }: Port): unknown[] =>
  log.lines
    .filter((line) => line.message === "rejected connection on client endpoint")
    .map(({ fields }) => fields["error"]);

async function range(port: number, options: ConnectionOptions): Promise<number | undefined> {
  const session = connectHttp2(`https://127.0.0.1:${port}`, { ca: authority.certificate, ...options });
  session.on("error", () => {});
  const answer = await raw(session, grpcHeaders("/etcdserverpb.KV/Range"), [
    message(Buffer.from([0x0a, 1, 0x61])),
  ]);
  session.destroy();
  return answer.status;
}

describe("one port", () => {
  test("with --secure, covers an address that no interface listed when the certificate was issued", async () => {
    const issuer = new Issuer([randomBytes(32)], "client", []);
    const host = "127.0.0.9";
    expect(issuer.current().hosts).not.toContain(host);
    const { port } = await open(
      { certFile: undefined, keyFile: undefined },
      [`https://${host}:0`],
      undefined,
      issuer,
    );
    expect(await ask(port, { host, ca: issuer.cas[0]!.x509.toString() })).toContain("/x true");
  });

  test("serves gRPC and HTTP/1.1 over TLS", async () => {
    const { port } = await open();
    expect(await range(port, {})).toBe(0);
    // Nobody has checked this certificate.
    expect(await ask(port, client("unchecked"))).toContain("/x true undefined");
  });

  test("serves exactly the schemes that are listed", async () => {
    const both = await open({}, ["http://127.0.0.1:0", "https://127.0.0.1:0"]);
    expect(both.listener.urls).toEqual([`http://127.0.0.1:${both.port}`, `https://127.0.0.1:${both.port}`]);
    expect(await ask(both.port, {})).toContain("/x true");
    expect(await (await fetch(`http://127.0.0.1:${both.port}/y`)).text()).toBe("/y false undefined");
    expect(errors(both)).toEqual([]);

    const secure = await open();
    const answer = await fetch(`http://127.0.0.1:${secure.port}/y`);
    expect([answer.status, await answer.text()]).toEqual([
      400,
      "Client sent an HTTP request to an HTTPS server.\nThis is Keelson. Use an https:// URL.\n",
    ]);
    expect(errors(secure)).toEqual(["tls: first record does not look like a TLS handshake"]);

    const plain = await open({}, ["http://127.0.0.1:0"]);
    expect(await ask(plain.port, {})).toBe("");
    expect(errors(plain)).toEqual(["tls: received a TLS handshake on an endpoint that does not use TLS"]);
    expect(plain.log.lines.at(-1)?.fields["remote-addr"]).toStartWith("127.0.0.1:");
  });

  test("negotiates HTTP/2 with HTTP/2-only clients, and HTTP/1.1 with clients that offer both", async () => {
    const { port } = await open();
    const chosen = (ALPNProtocols: string[]) =>
      new Promise((resolve) => {
        const socket: TLSSocket = connect(
          { port, host: "127.0.0.1", ca: authority.certificate, ALPNProtocols },
          () => {
            resolve(socket.alpnProtocol);
            socket.destroy();
          },
        );
      });
    expect(await chosen(["h2"])).toBe("h2");
    expect(await chosen(["h2", "http/1.1"])).toBe("http/1.1");
  });
});

describe("client certificates", () => {
  test("are required once a CA is configured, and rejections are logged with etcd's messages", async () => {
    const port = await open({ trustedCaFile: authority.caFile });
    expect(await ask(port.port, client("good"))).toContain("/x true good");
    expect(await range(port.port, client("good"))).toBe(0);
    expect(errors(port)).toEqual([]);

    const other = new TestCa(directory, "other");
    const expired = { from: new Date("2020-01-01"), until: new Date("2021-01-01T00:00:00Z") };
    for (const options of [{}, client("stranger", other), client("old", authority, expired)]) {
      expect(await ask(port.port, options)).toBe("");
    }
    const unverified = "tls: failed to verify certificate: x509: certificate";
    expect(errors(port)).toEqual([
      "tls: client didn't provide a certificate",
      `${unverified} signed by unknown authority`,
      expect.stringContaining("current time"),
    ]);
    expect(errors(port).at(-1)).toEndWith("Z is after 2021-01-01T00:00:00Z");
    expect(port.log.lines.at(-1)?.fields).toMatchObject({
      "dns-names": ["localhost"],
      "ip-addresses": ["127.0.0.1"],
    });
    // The same again within a minute is counted, not logged.
    await ask(port.port, {});
    expect(errors(port)).toHaveLength(3);
  });

  test("are verified against CA files saved by any editor", async () => {
    const trustedCaFile = join(directory, "edited.crt");
    const text = `\ufeff# ours\n${authority.certificate}`.replaceAll("\n", "\r\n");
    writeFileSync(trustedCaFile, text);
    const port = await open({ trustedCaFile });
    expect(await ask(port.port, client("good"))).toContain("/x true");
  });

  test("must be issued by a system CA if no other is configured", async () => {
    const port = await open({ needsClientCertificate: true });
    expect(await ask(port.port, client("local"))).toBe("");
    expect(await ask(port.port, {})).toBe("");
    expect(errors(port)).toHaveLength(2);
  });

  test("must have one of the allowed names", async () => {
    const trustedCaFile = authority.caFile;
    const byName = await open({ trustedCaFile, allowedCommonNames: ["alice", "bob", "a, b"] });
    expect(await ask(byName.port, client("comma", authority, { commonName: "a, b" }))).toContain("a, b");
    expect(await ask(byName.port, client("bob"))).toContain("/x true bob");
    expect(await ask(byName.port, client("eve"))).toBe("");
    expect(errors(byName)).toEqual(["client certificate authentication failed"]);
    const byHost = await open({ trustedCaFile, allowedHosts: ["app.one.example"] });
    expect(await ask(byHost.port, client("app", authority, { hosts: ["*.one.example"] }))).toContain(
      "/x true",
    );
    // As in Go, the common name is no host name.
    expect(await ask(byHost.port, client("app.one.example", authority, { hosts: ["b.example"] }))).toBe("");
  });

  test("must match the client's address, if that check is enabled", async () => {
    const port = await open({ trustedCaFile: authority.caFile, checksClientAddress: true });
    expect(await ask(port.port, client("here"))).toContain("/x true");
    expect(await ask(port.port, client("named", authority, { hosts: ["localhost"] }))).toContain("/x true");
    expect(await ask(port.port, client("nameless", authority, { hosts: [] }))).toContain("/x true");
    expect(await ask(port.port, client("away", authority, { hosts: ["10.0.0.1"] }))).toBe("");
    expect(errors(port)).toEqual(["x509: certificate is valid for 10.0.0.1, not 127.0.0.1"]);
  });

  test("are rejected as soon as they appear on the revocation list", async () => {
    const crlFile = join(directory, "revoked.crl");
    writeFileSync(crlFile, revocationList());
    const port = await open({ trustedCaFile: authority.caFile, crlFile });
    const [lost, kept] = [client("lost"), client("kept")];
    expect(await ask(port.port, lost)).toContain("/x true");
    writeFileSync(crlFile, revocationList(lost.cert));
    expect(await ask(port.port, lost)).toBe("");
    expect(await ask(port.port, kept)).toContain("/x true");
    expect(errors(port)).toEqual([
      expect.stringMatching(/^transport: certificate serial [0-9a-f]+ revoked$/),
    ]);
    writeFileSync(crlFile, pem("X509 CRL", revocationList(kept.cert)));
    expect(await ask(port.port, lost)).toContain("/x true");
    expect(await ask(port.port, kept)).toBe("");
  });
});

test("revoking a certificate closes its open connections, and no others", async () => {
  const crlFile = join(directory, "later.crl");
  writeFileSync(crlFile, revocationList());
  const port = await open({ trustedCaFile: authority.caFile, crlFile });
  const [lost, kept] = [client("lost"), client("kept")];
  const sessions = [lost, kept].map((options) => connectHttp2(`https://127.0.0.1:${port.port}`, options));
  const statusOn = async (at: number) =>
    (await raw(sessions[at]!, grpcHeaders("/etcdserverpb.KV/Range"), [message(Buffer.from([0x0a, 1, 0x61]))]))
      .status;
  for (const session of sessions) closers.push(() => session.on("error", () => {}).destroy());
  sessions[0]!.on("error", () => {});
  expect([await statusOn(0), await statusOn(1)]).toEqual([0, 0]);
  writeFileSync(crlFile, revocationList(lost.cert));
  await until("the connection is closed", () => sessions[0]!.destroyed);
  expect(await statusOn(1)).toBe(0);
  expect(errors(port)).toEqual([expect.stringMatching(/^transport: certificate serial [0-9a-f]+ revoked$/)]);
});

test("removing a CA closes its connections in both directions, unless the file looks wrong", async () => {
  const next = new TestCa(directory, "next-ca");
  const both = next.certificate + authority.certificate;
  const caFile = (name: string, text = both): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const accepted = async (name: string, issuer = authority) => {
    const { port } = await open({ trustedCaFile: caFile(name) });
    const session = connectHttp2(`https://127.0.0.1:${port}`, client("c", issuer)).on("error", () => {});
    await new Promise((resolve) => session.once("remoteSettings", resolve));
    return session;
  };
  const dialed = async (name: string, own: TestCa) => {
    const settings = tlsSettings(own.issue(name), { trustedCaFile: caFile(name) });
    const outgoingTls = peerDialTls(new TlsFiles(settings, new CapturingLogger(), "peer"), directory);
    const target = targetOf((await open()).listener.urls[0]!);
    if (typeof target === "string") throw new Error(target);
    return new Promise<Socket>((resolve, reject) =>
      dial(target, 30_000, { clock: systemClock, outgoingTls }, resolve, reject),
    );
  };
  const kept = [
    await accepted("other", next),
    await accepted("cut"),
    await accepted("slow"),
    await dialed("own", authority),
  ];
  const closed = [await accepted("in"), await dialed("out", next)];
  for (const one of [...kept, ...closed]) closers.push(() => void one.destroy());
  for (const name of ["other", "slow", "own"]) caFile(name, next.certificate);
  caFile("cut", both.slice(0, -100));
  await Bun.sleep(600);
  caFile("slow");
  for (const name of ["in", "out"]) caFile(name, next.certificate);
  await until("the connections are closed", () => closed.every(({ destroyed }) => destroyed));
  expect(kept.map(({ destroyed }) => destroyed)).toEqual([false, false, false, false]);
});

test("a CA file expires with the first CA that is in use", async () => {
  const others = [1, 20, 900].map((days) => new TestCa(directory, `ca-${days}`, days));
  const trustedCaFile = join(directory, "bundle.crt");
  writeFileSync(trustedCaFile, [authority, ...others].map(({ certificate }) => certificate).join(""));
  const { port, files } = await open({ trustedCaFile });
  const daysLeft = () => Math.round((files.current().expiries.at(-1)!.atMs - Date.now()) / 86_400_000);
  expect(daysLeft()).toBe(365);
  await ask(port, client("c", others[1]));
  expect(daysLeft()).toBe(20);
});

test("every revocation list in a file is applied, in PEM and in DER", async () => {
  const [first, second, kept] = [client("first"), client("second"), client("kept")];
  const lists = [first, second].map(({ cert }) => revocationList(cert));
  const text = lists.map((list) => pem("X509 CRL", list)).join("");
  const crlFile = join(directory, "several.crl");
  for (const content of [text, Buffer.concat(lists)]) {
    writeFileSync(crlFile, content);
    const { port } = await open({ trustedCaFile: authority.caFile, crlFile });
    expect([await ask(port, first), await ask(port, second)]).toEqual(["", ""]);
    expect(await ask(port, kept)).toContain("/x true");
  }
  writeFileSync(crlFile, text.slice(0, -40));
  await expect(open({ trustedCaFile: authority.caFile, crlFile })).rejects.toThrow(crlFile);
});

test("every name on a line of the hosts file maps to the address", async () => {
  const hostsFile = join(directory, "hosts");
  const lines = [
    "10.0.0.1 node.db.example.test node # other",
    "10.0.0.10 far",
    " 10.0.0.1\tsecond.",
    "fd00:0::1 six",
  ];
  writeFileSync(hostsFile, lines.join("\n"));
  expect(await namesOfAddress("10.0.0.1", hostsFile)).toEqual(["node.db.example.test", "node", "second"]);
  expect(await namesOfAddress("fd00::1", hostsFile)).toEqual(["six"]);
});

test("a passphrase-protected key is reported as the cause", () => {
  const pair = authority.issue("locked");
  const key = createPrivateKey(readFileSync(pair.keyFile));
  for (const type of ["pkcs8", "sec1"] as const) {
    writeFileSync(
      pair.keyFile,
      key.export({ type, format: "pem", cipher: "aes-256-cbc", passphrase: "secret" }),
    );
    expect(() => new TlsFiles(tlsSettings(pair), new CapturingLogger())).toThrow(
      `${pair.keyFile} is encrypted with a passphrase`,
    );
  }
});

describe("changed files", () => {
  test("apply to new connections, and leave open ones unaffected", async () => {
    // A volume of Kubernetes: the files are reached by a link to a folder, which is switched.
    const volume = mkdtempSync(join(directory, "volume-"));
    const fill = (name: string): TestCa => {
      const folder = mkdtempSync(join(directory, `${name}-`));
      const issuer = new TestCa(folder);
      issuer.issue("tls");
      symlinkSync(folder, join(volume, "next"));
      renameSync(join(volume, "next"), join(volume, "data"));
      return issuer;
    };
    const first = fill("first");
    const [certFile, keyFile, caFile] = ["tls.crt", "tls.key", "ca.crt"].map((name) =>
      join(volume, "data", name),
    );
    const port = await open({ certFile: certFile!, keyFile: keyFile!, trustedCaFile: caFile });
    const optionsOf = (issuer: TestCa) => ({ ...client("c", issuer), ca: issuer.certificate });
    const before = connect({ port: port.port, host: "127.0.0.1", ...optionsOf(first) });
    await new Promise((resolve) => before.once("secureConnect", resolve));

    const second = fill("second");
    expect(await ask(port.port, optionsOf(second))).toContain("/x true");
    expect(await ask(port.port, { ...optionsOf(first), ca: second.certificate })).toBe("");
    const answer = new Promise((resolve) => before.once("data", resolve));
    before.write("GET /old HTTP/1.1\r\nhost: x\r\n\r\n");
    expect(String(await answer)).toContain("/old true");
    before.destroy();
  });

  test("that do not match leave the previous ones in effect", async () => {
    const { certFile, keyFile } = authority.issue("half");
    const port = await open({ certFile, keyFile });
    const key = readFileSync(keyFile);
    writeFileSync(keyFile, readFileSync(authority.issue("another").keyFile));
    expect(await ask(port.port, {})).toContain("/x true");
    const problem = port.log.lines.at(-1);
    expect(problem?.message).toContain("the previous ones");
    expect(problem?.fields["error"]).toContain("the key does not match the certificate");
    // The file keeps its size, and its times may be as coarse as 10 ms.
    await Bun.sleep(20);
    writeFileSync(keyFile, key);
    expect(await ask(port.port, {})).toContain("/x true");
    expect(port.log.lines.at(-1)?.message).toBe("reloaded TLS files");
  });

  test.each(["keyFile", "trustedCaFile", "crlFile"] as const)(
    "apply although the %s is unusable",
    async (broken) => {
      const removedCa = new TestCa(directory, "removed-ca");
      const [lost, stranger] = [client("lost"), client("stranger", removedCa)];
      const [trustedCaFile, crlFile] = [join(directory, "apart-ca.crt"), join(directory, "apart.crl")];
      writeFileSync(trustedCaFile, authority.certificate + removedCa.certificate);
      writeFileSync(crlFile, revocationList());
      const { port, files } = await open({ trustedCaFile, crlFile });
      writeFileSync(trustedCaFile, authority.certificate);
      writeFileSync(crlFile, revocationList(lost.cert));
      writeFileSync(files.settings[broken]!, "");
      const answers = await Promise.all([lost, stranger, client("kept")].map((one) => ask(port, one)));
      expect(answers.map(Boolean)).toEqual([broken === "crlFile", broken === "trustedCaFile", true]);
    },
  );

  test("that cannot be accessed leave the previous ones in effect", async () => {
    const { certFile, keyFile } = authority.issue("looped");
    const port = await open({ certFile, keyFile });
    rmSync(certFile);
    symlinkSync(certFile, certFile);
    expect(await ask(port.port, {})).toContain("/x true");
    expect(port.log.lines.at(-1)?.fields["error"]).toContain(certFile);
  });

  test("that are not certificates are rejected at startup, by name", () => {
    const pair = authority.issue("fine");
    const empty = join(directory, "empty.crt");
    writeFileSync(empty, "");
    const problemWith = (more: Partial<TlsSettings>) => () =>
      new TlsFiles(tlsSettings(pair, more), new CapturingLogger());
    expect(problemWith({ certFile: "/no/such" })).toThrow("cannot read /no/such (ENOENT)");
    expect(problemWith({ trustedCaFile: empty })).toThrow(`${empty} contains no PEM data`);
    expect(problemWith({ crlFile: "/no/such" })).toThrow("cannot read /no/such (ENOENT)");
    expect(problemWith({ trustedCaFile: pair.keyFile })).toThrow("contains no PEM certificate");
    expect(problemWith({ crlFile: pair.certFile })).toThrow(
      `${pair.certFile} is not a certificate revocation list`,
    );
    expect(problemWith({ outgoing: { ...pair, keyFile: authority.issue("b").keyFile } })).toThrow(
      "the key does not match the certificate",
    );
  });
});

test("certificates with unusual names and dates are rejected normally, and the port keeps serving", async () => {
  const port = await open({ trustedCaFile: authority.caFile, checksClientAddress: true });
  const stranger = new TestCa(directory, "odd");
  const odd: Parameters<TestCa["issue"]>[1][] = [
    { hosts: ["a\0b", "x, DNS:localhost", "\u00ff\u0001", ""] },
    { commonName: "" },
    { commonName: "\n\0".repeat(30_000) },
    { from: new Date("1950-01-01"), until: new Date("1950-01-02") },
    { from: new Date("9999-12-30"), until: new Date("9999-12-31") },
  ];
  for (const [at, request] of odd.entries()) {
    for (const issuer of [stranger, authority]) await ask(port.port, client(`odd${at}`, issuer, request));
  }
  expect(errors(port).length).toBeGreaterThan(0);
  expect(await ask(port.port, client("good"))).toContain("/x true");
});

test("a failed protocol negotiation is logged with the client's address", async () => {
  const port = await open({ minVersion: "TLSv1.3" });
  expect(await ask(port.port, { maxVersion: "TLSv1.2" })).toBe("");
  expect(await ask(port.port, { ALPNProtocols: ["spdy/1"] })).toBe("");
  expect(errors(port)).toEqual([
    "tls: client offered only unsupported versions",
    "tls: client requested unsupported application protocols",
  ]);
  expect(port.log.lines.at(-1)?.fields["remote-addr"]).toStartWith("127.0.0.1:");
});

test("stalled handshakes time out and leak nothing", async () => {
  const port = await open({}, ["https://127.0.0.1:0"], 200);
  const sockets = await Promise.all(Array.from({ length: 50 }, () => tcp(port.port)));
  for (const socket of sockets) socket.write(Buffer.from([0x16, 3, 1, 2, 0, 1]));
  await until("all are accepted", () => port.listener.counts().accepted === 50);
  await until("all are closed", () => port.listener.counts().open === 0);
  expect(errors(port)).toEqual(["tls: handshake timed out"]);
  for (const socket of sockets) socket.destroy();
});

test("many concurrent handshakes do not block other work", async () => {
  const log = new CapturingLogger();
  const files = new TlsFiles(tlsSettings(authority.issue("busy")), log);
  let turn = 0;
  const begun: number[] = [];
  const counting = new Proxy(files, {
    get(target, name: keyof TlsFiles) {
      if (name !== "current") return target[name];
      return () => {
        begun.push(turn);
        return target.current();
      };
    },
  });
  const acceptor = new TlsAcceptor(
    { files: counting, protocols: ["h2"], rejections: new Rejections(log, "client") },
    () => {},
  );
  begun.length = 0;
  const sockets = Array.from({ length: 40 }, () => new Socket());
  closers.push(() => sockets.forEach((socket) => void socket.destroy()));
  for (const socket of sockets) acceptor.accept(socket);
  while (begun.length < sockets.length) {
    await new Promise((resolve) => setImmediate(resolve));
    turn++;
  }
  expect(new Set(begun).size).toBeGreaterThanOrEqual(10);
});

test("files on another file system than the data are reloaded in the background, not for a connection", async () => {
  const [first, second] = [authority.issue("watched-1"), authority.issue("watched-2")];
  const files = new TlsFiles(tlsSettings(first), new CapturingLogger());
  closers.push(files.watchIfOutside("/proc"));
  const before = files.current();
  renameSync(second.keyFile, first.keyFile);
  renameSync(second.certFile, first.certFile);
  expect(files.current()).toBe(before);
  await until("the files are reloaded", () => files.current().cert !== before.cert);
});
