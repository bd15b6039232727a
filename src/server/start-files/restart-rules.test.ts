import { expect, test } from "bun:test";
import type { Findings } from "./named-files";
import { judgeRestart, type RunningFacts } from "./restart-rules";

type Found = Partial<Findings>;

function judge(found: Found, running: Partial<RunningFacts> = {}) {
  return judgeRestart(
    { fingerprints: new Map(), problems: new Map(), masterKeyIds: new Map([["masterKey", "k"]]), ...found },
    {
      masterKeyId: "k",
      hasPeers: true,
      secretIds: ["a", "b"],
      usesPeerCertificate: true,
      wasPeerCertificateTrusted: true,
      nowMs: 10,
      ...running,
    },
  );
}

const noKey: Found = { masterKeyIds: new Map() };
const expired: Found = { peerCertificate: { expiries: [{ file: "peer.crt", atMs: 9 }], isTrusted: false } };
const untrusted: Found = { peerCertificate: { expiries: [], isTrusted: false } };
const byPrecedence: [text: string, found: Found, isAdvisory: boolean][] = [
  [
    "could not use the setup file",
    {
      problems: new Map([
        ["oldMasterKey", "gone"],
        ["setup", "gone"],
      ]),
    },
    false,
  ],
  ["No master key file", noKey, false],
  ["lacks the secret in use", { secretIds: ["b"] }, false],
  ["starts with a new one", { secretIds: ["c", "a"] }, false],
  ["replaced the peer TLS files", { deleted: "peerTls" }, true],
  ["peer.crt has expired", expired, false],
  ["lacks its CA", untrusted, false],
  ["old master key file is unusable", { problems: new Map([["oldMasterKey", "gone"]]) }, true],
];

test.each(byPrecedence)("%j is reported before all later problems", (text, found, isAdvisory) => {
  const all = byPrecedence.map((row) => row[1]);
  const condition = judge(Object.assign({}, ...all.slice(all.indexOf(found)).toReversed()))!;
  expect((condition.forRoot ?? condition).text).toContain(text);
  expect(condition.advisory === true).toBe(isAdvisory);
  expect(judge(found)).toEqual(condition);
});

test.each<[string, Found, Partial<RunningFacts>]>([
  ["no encryption at rest", noKey, { masterKeyId: undefined }],
  ["a key from a command", { ...noKey, hasUnreadKey: true }, {}],
  ["the key in the old key file", { masterKeyIds: new Map([["oldMasterKey", "k"]]) }, {}],
  ["swapped secrets", { secretIds: ["b", "a"] }, {}],
  ["a new secret without peers", { secretIds: ["c"] }, { hasPeers: false }],
  ["a valid certificate", { peerCertificate: { expiries: [], isTrusted: true } }, {}],
  ["an expired certificate that is not in use", expired, { usesPeerCertificate: false }],
  ["separate CAs", untrusted, { wasPeerCertificateTrusted: false }],
])("a restart is possible with %s", (_, found, running) => {
  expect(judge(found, running)).toBeUndefined();
});
