/** The cluster secret and the requests of managed mode, between real transports on loopback. */
import { afterAll, afterEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer as createTlsServer, connect as connectTls } from "node:tls";
import { until } from "../../../test/tools/until";
import { readClientTls } from "../../client/tls";
import { systemClock } from "../../base/system";
import { outgoingTls } from "../tls/security";
import { TestCa, tlsSettings } from "../tls/test-support";
import { readSecretFile, Secret } from "./cluster-secret";
import { managedRequestBytesMax, managedRequestsAtOnceMax } from "./limits";
import { managedPath, sendManagedRequest } from "./managed-requests";
import { SecretGate } from "./secret-gate";
import { TestMember, type TestMemberOptions } from "./test-support";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";

ignorePausesInEachTest();

const directory = mkdtempSync(join(tmpdir(), "keelson-secret-"));
const members: TestMember[] = [];
afterAll(() => rmSync(directory, { recursive: true }));
afterEach(async () => {
  await Promise.all(members.splice(0).map(({ transport }) => transport.close()));
});

const [right, other] = ["right", "other"].map((word) => Bun.SHA256.hash(word, "hex")) as [string, string];
const gateOf = (secrets: readonly string[], isRequired = () => true) =>
  new SecretGate(
    secrets.map((secret) => new Secret(secret)),
    isRequired,
  );
const echo = async (body: Uint8Array) => body;
const hello = Buffer.from("hello");

async function open(
  id: bigint,
  gate: SecretGate | undefined,
  more: TestMemberOptions = {},
): Promise<TestMember> {
  const member = await TestMember.open(id, { managed: { gate, answerManaged: echo }, ...more });
  members.push(member);
  return member;
}

const ask = (url: string, gate: SecretGate | undefined, body: Uint8Array = hello) =>
  sendManagedRequest(url, body, 60_000, { clock: systemClock, gate });

function pair(one: TestMember, two: TestMember): void {
  one.start(two);
  two.start(one);
}

const connected = (one: TestMember, two: TestMember) =>
  until("they are connected", () => one.connected(two) && two.connected(one));

test.each(["http", "https"])(
  "messages and files pass between members with the secret over %s",
  async (scheme) => {
    const ca = new TestCa(directory, scheme);
    const secure = (name: string): TestMemberOptions =>
      scheme === "http"
        ? {}
        : {
            listenUrl: "https://127.0.0.1:0",
            tls: tlsSettings(ca.issue(name), { trustedCaFile: ca.caFile }),
          };
    const one = await open(1n, gateOf([right]), secure("one"));
    const two = await open(2n, gateOf([right]), {
      ...secure("two"),
      handler: { readPiece: async () => hello },
    });
    pair(one, two);
    await connected(one, two);
    one.transport.send([one.heartbeat(two, 5)]);
    await until("the message has arrived", () => two.rounds.length === 1);
    expect(await one.transport.fetchPiece(2n, "file", 0, 100)).toEqual(hello);
    expect(await one.transport.leadsHere(one.url)).toBe(true);
  },
);

test("a member that cannot be dialed is reached over an authenticated reverse connection", async () => {
  const [one, two] = [await open(1n, gateOf([right])), await open(2n, gateOf([right]))];
  one.start({ id: 2n, peerUrls: [] });
  two.start(one);
  await connected(one, two);
});

test("both sides report a wrong secret", async () => {
  const [one, two] = [await open(1n, gateOf([right])), await open(2n, gateOf([other]))];
  await expect(ask(one.url, gateOf([other]))).rejects.toThrow("wrong cluster secret");
  expect(one.logged("rejected a connection on the peer port", "wrong cluster secret")).toBe(1);
  pair(one, two);
  await until("the dialer says it", () => two.logged("a member is unreachable", "wrong cluster secret") > 0);
  expect(JSON.stringify([one.log.lines, two.log.lines])).not.toMatch(new RegExp(`${right}|${other}`));
});

test("during a rotation, either secret is accepted", async () => {
  const [one, two] = [await open(1n, gateOf([right, other])), await open(2n, gateOf([other, right]))];
  pair(one, two);
  await connected(one, two);
});

test("a member without the secret is tolerated until it is required, and is then cut off in both directions", async () => {
  let isRequired = false;
  const files = { handler: { readPiece: async () => hello } };
  const one = await open(
    1n,
    gateOf([right], () => isRequired),
    files,
  );
  const old = await open(2n, undefined, { managed: {}, ...files });
  pair(one, old);
  await connected(one, old);
  expect(await old.transport.fetchPiece(1n, "file", 0, 100)).toEqual(hello);
  await expect(ask(one.url, undefined)).rejects.toThrow("the cluster secret is required");
  isRequired = true;
  await until("it is refused", () => old.logged("a member is unreachable", "secret is required") > 0);
  await until("it is not dialed", () => one.logged("a member is unreachable", "has no cluster secret") > 0);
  await expect(old.transport.fetchPiece(1n, "file", 0, 100)).rejects.toThrow("secret-required");
  await expect(one.transport.fetchPiece(2n, "file", 0, 100)).rejects.toThrow("has no cluster secret");
  expect(one.connected(old)).toBe(false);
});

test("the secret is never sent, and a recorded exchange is not accepted again", async () => {
  const member = await open(1n, gateOf([right]));
  const port = Number(new URL(member.url).port);
  const sent: Buffer[] = [];
  const recorder = createServer((client) => {
    const server = connect(port, "127.0.0.1").on("error", () => client.destroy());
    client.on("data", (chunk: Buffer) => sent.push(chunk)).on("error", () => server.destroy());
    client.pipe(server).pipe(client);
  });
  await new Promise<void>((resolve) => recorder.listen(0, "127.0.0.1", resolve));
  expect(await ask(`http://127.0.0.1:${(recorder.address() as AddressInfo).port}`, gateOf([right]))).toEqual(
    hello,
  );
  recorder.close();
  expect(Buffer.concat(sent).includes(right)).toBe(false);
  const replay = connect(port, "127.0.0.1");
  replay.write(sent[0]!);
  replay.once("data", () => replay.write(sent[1]!));
  await until(
    "it is refused",
    () => member.logged("rejected a connection on the peer port", "wrong cluster secret") > 0,
  );
  replay.destroy();
});

test("with TLS, the exchange cannot be relayed by a holder of a valid certificate", async () => {
  const ca = new TestCa(directory, "shared");
  const [own, relayed] = ["member", "relay"].map((name) =>
    tlsSettings(ca.issue(name), { trustedCaFile: ca.caFile }),
  );
  const member = await open(1n, gateOf([right]), { listenUrl: "https://127.0.0.1:0", tls: own! });
  const pem = readClientTls({ certFile: relayed!.certFile, keyFile: relayed!.keyFile, caFile: ca.caFile });
  const relay = createTlsServer(pem, (client: Socket) => {
    const server = connectTls({ ...pem, host: "127.0.0.1", port: Number(new URL(member.url).port) });
    server.on("error", () => client.destroy());
    client
      .on("error", () => server.destroy())
      .pipe(server)
      .pipe(client);
  });
  await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
  const options = { clock: systemClock, gate: gateOf([right]), outgoingTls: outgoingTls(own!) };
  const url = `https://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  expect(await sendManagedRequest(member.url, hello, 60_000, options)).toEqual(hello);
  await expect(sendManagedRequest(url, hello, 60_000, options)).rejects.toThrow("wrong cluster secret");
  relay.close();
});

describe("requests of managed mode", () => {
  test("are answered before the member starts, up to the size limit", async () => {
    const { url } = await open(1n, undefined);
    const largest = Buffer.alloc(managedRequestBytesMax, 7);
    expect(await ask(url, undefined, largest)).toEqual(largest);
    await expect(ask(url, undefined, Buffer.alloc(largest.length + 1))).rejects.toThrow("oversized");
  });

  test("are refused by an unmanaged member, and when a browser sends them", async () => {
    const unmanaged = await open(1n, undefined, { managed: {} });
    await expect(ask(unmanaged.url, undefined)).rejects.toThrow("is not running in managed mode");
    const { url } = await open(2n, undefined);
    const headers = { origin: "http://example.test", "content-type": "application/vnd.keelson.managed+json" };
    expect((await fetch(url + managedPath, { method: "POST", body: "{}", headers })).status).toBe(400);
  });

  test("are limited in number", async () => {
    const { promise: released, resolve: release } = Promise.withResolvers<Uint8Array>();
    let running = 0;
    const answerManaged = () => (running++, released);
    const { url } = await open(1n, undefined, { managed: { answerManaged } });
    const held = Array.from({ length: managedRequestsAtOnceMax }, () => ask(url, undefined));
    await until("all are running", () => running === managedRequestsAtOnceMax);
    await expect(ask(url, undefined)).rejects.toThrow("too many requests");
    release(hello);
    await Promise.all(held);
    expect(await ask(url, undefined)).toEqual(hello);
  });
});

describe("the secret file", () => {
  const read = (content: string | Buffer, warn?: (warning: string) => void) => {
    writeFileSync(join(directory, "secret"), content);
    return readSecretFile(join(directory, "secret"), false, warn).proofs;
  };
  const accepts = (secrets: readonly Secret[], [dialer]: readonly Secret[]): boolean =>
    secrets.some((secret) => secret.verifies("dialer", hello, dialer!.prove("dialer", hello)));
  const header = "# This file is managed by the deployment tool.";

  test("has one secret per line, with any line endings", () => {
    const secrets = read(`${right}\r\n\n${other}`);
    expect(accepts([new Secret(right)], secrets)).toBe(true);
    expect(accepts(secrets, [new Secret(other)])).toBe(true);
    expect(secrets.some((one) => one.verifies("listener", hello, one.prove("dialer", hello)))).toBe(false);
  });

  test("a comment is not a secret", () => {
    expect(accepts(read(`${header}\n${right}`), read(`${header}\n${other}`))).toBe(false);
    expect(accepts(read(`${right}\n${header}`), [new Secret(header)])).toBe(false);
  });

  test("gives the same secret in every encoding", () => {
    const files = [right, `\ufeff${right}\r\n`, `\ufeff# é\r\n ${right}`].flatMap((text) => [
      read(text),
      read(Buffer.from(text, "utf16le")),
    ]);
    for (const listener of files) for (const dialer of files) expect(accepts(listener, dialer)).toBe(true);
  });

  test.each([
    ["a leading #", Buffer.from(`#${right}`)],
    ["letters outside ASCII", Buffer.from(`${right} voilà`)],
    ["raw bytes", Buffer.from(Array.from({ length: 32 }, (_, at) => (at * 37) % 256))],
  ])("a secret with %s is taken byte for byte", (_, content) => {
    const warnings: string[] = [];
    const secrets = read(content, (warning) => warnings.push(warning));
    const exact = [new Secret(content.toString("latin1").trim())];
    expect([accepts(secrets, exact), accepts(exact, secrets), warnings]).toEqual([true, true, []]);
  });

  test("works with release 0.8.0, which proves a secret with its byte-order mark", () => {
    const content = Buffer.from(`\ufeff${right}`);
    const released = [new Secret(content.toString("latin1")), new Secret(right)];
    expect([accepts(read(content), released), accepts(released, read(content))]).toEqual([true, true]);
  });

  test.each([
    [" \n", "is empty"],
    [header, "only comments"],
    [`\x1b[1m${header}\n${right}`, "control character"],
    [right.slice(0, 31), "too weak"],
    ["ab".repeat(30), "too weak"],
    ["changeme1".repeat(4), "too weak"],
    [`${right}\nshort`, "too weak"],
    [right.repeat(300), "larger than 16384 bytes"],
  ])("is refused: %#", (content, message) => {
    expect(() => read(content)).toThrow(message);
  });
});
