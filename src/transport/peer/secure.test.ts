/** Members that reach each other over TLS, with the certificate of each as its client certificate. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TlsSettings } from "../../config/server-options";
import { TestCa, tlsSettings } from "../tls/test-support";
import { until } from "../../../test/tools/until";
import { TestMember, type TestMemberOptions } from "./test-support";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";

ignorePausesInEachTest();

let directory: string;
let authority: TestCa;
const members: TestMember[] = [];

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-peer-tls-"));
  authority = new TestCa(directory);
});
afterAll(() => rmSync(directory, { recursive: true }));
afterEach(async () => {
  await Promise.all(members.splice(0).map(({ transport }) => transport.close()));
});

async function open(id: bigint, tls: TlsSettings, more: TestMemberOptions = {}): Promise<TestMember> {
  const member = await TestMember.open(id, { listenUrl: "https://127.0.0.1:0", tls, ...more });
  members.push(member);
  return member;
}

const settings = (name: string, more: Partial<TlsSettings> = {}, issuer = authority): TlsSettings =>
  tlsSettings(issuer.issue(name), { trustedCaFile: authority.caFile, checksClientAddress: true, ...more });

test("messages and file chunks pass between members that trust each other's CA", async () => {
  const piece = Buffer.alloc(1_000_000, 7);
  const one = await open(1n, settings("one"));
  const two = await open(2n, settings("two"), { handler: { readPiece: () => Promise.resolve(piece) } });
  one.start(two);
  two.start(one);
  await until("they are connected", () => one.connected(two) && two.connected(one));
  expect(one.transport.send([one.heartbeat(two, 5), one.append(two, 1, 3_000_000)])).toBe(true);
  await until("both messages are there", () => two.received.length === 2);
  expect(two.rounds).toEqual([5]);
  expect(piece.equals(await one.transport.fetchPiece(2n, "file", 0, piece.length))).toBe(true);
  expect(await one.transport.leadsHere(one.url)).toBe(true);
});

test("a member with another CA is rejected, and both sides log the reason", async () => {
  const other = new TestCa(directory, "other");
  const one = await open(1n, settings("mine"));
  const two = await open(2n, settings("theirs", { trustedCaFile: other.caFile }, other));
  one.start(two);
  two.start(one);
  const cause = "certificate signed by unknown authority";
  await until("both say it", () => one.logged("a member is unreachable", cause) > 0);
  await until("both say it", () => two.logged("a member is unreachable", cause) > 0);
  expect(one.connected(two) || two.connected(one)).toBe(false);
});

test("a machine with several addresses dials from the one in its certificate", async () => {
  const one = await open(1n, settings("one"));
  const files = authority.issue("nine", { hosts: ["127.0.0.9"] });
  const tls = tlsSettings(files, { trustedCaFile: authority.caFile });
  const two = await open(2n, tls, { localAddress: "127.0.0.9", listenUrl: "https://127.0.0.9:0" });
  one.start(two);
  two.start(one);
  await until("they are connected", () => one.connected(two) && two.connected(one));
});

test("a member is notified when its certificate is rejected", async () => {
  const one = await open(1n, settings("strict", { allowedHosts: ["m2.example"] }));
  const two = await open(2n, settings("nobody"));
  one.start(two);
  two.start(one);
  await until("it is told", () => two.logged("a member is unreachable", "remote error: tls: bad") > 0);
  expect(two.connected(one)).toBe(false);
});

test("allowed names also apply to outgoing connections", async () => {
  const one = await open(1n, settings("m1", { allowedCommonNames: ["m1", "m2"] }));
  const two = await open(2n, settings("m2"));
  const three = await open(3n, settings("m3"));
  one.start(two, three);
  two.start(one);
  three.start(one);
  await until("the first two are connected", () => one.connected(two));
  const cause = "client certificate authentication failed";
  await until("the third is refused", () => one.logged("a member is unreachable", cause) > 0);
  const refused = () =>
    one.log.lines.filter(({ message }) => message === "rejected connection on peer endpoint");
  await until("in both directions", () => refused().length > 0);
  expect(refused()[0]?.fields["error"]).toBe(cause);
  expect(one.connected(three)).toBe(false);
});

test("a member rejected by dialing peers logs etcd's message, even if it rejects them too", async () => {
  for (const [id, allowedCommonNames] of [
    [2n, ["m2"]],
    [3n, []],
  ] as const) {
    const other = await open(id, settings(`m${id}`, { allowedCommonNames }));
    const name = `dialer${id}`;
    const dialer = await open(10n + id, settings(name, { allowedCommonNames: [name] }));
    other.start(dialer);
    dialer.start(other);
    await until("it is told", () =>
      other.log.lines.some(
        ({ message, fields }) =>
          message === "rejected connection on peer endpoint" &&
          fields["error"] === "remote error: tls: bad certificate",
      ),
    );
  }
});

test("a member that rejects its own certificate knows that its URL is not the cause", async () => {
  const stranger = await open(1n, settings("stranger", {}, new TestCa(directory, "unknown")));
  const outgoing = authority.issue("elsewhere", { hosts: ["10.0.0.1"] });
  const misplaced = await open(2n, settings("misplaced", { outgoing }));
  stranger.start(misplaced);
  misplaced.start(stranger);
  expect(await stranger.transport.leadsHere(stranger.url)).toEqual({
    tlsProblem: expect.stringContaining("unknown authority"),
  });
  expect(await misplaced.transport.leadsHere(misplaced.url)).toEqual({
    tlsProblem: expect.stringContaining("rejected connection"),
  });
});
