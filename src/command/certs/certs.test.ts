import { afterAll, describe, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { slowTest } from "../../../test/tools/slow-test";
import { keelsonCommand } from "../../../test/tools/server";
import { CertificateFolder } from "./folder";
import { parseHost } from "../../config/certificate-hosts";
import { parseMembers } from "./owners";

const scratch = mkdtempSync(join(tmpdir(), "keelson-certs-"));
afterAll(() => rmSync(scratch, { recursive: true }));
let folders = 0;
const newFolder = (): string => join(scratch, String(folders++));
const read = (...path: string[]) => new X509Certificate(readFileSync(join(...path)));
const wishes = { members: parseMembers(["m1=10.0.0.1", "m2"]), clients: ["client"], days: 365 };

describe("members", () => {
  test.each([
    [["m1=10.0.0.1,m1.example", "m2=::1"], { m1: ["10.0.0.1", "m1.example"], m2: ["::1"] }],
    [["m1=http://a:2380,m2=https://[fd00::1]:2380,m1=https://b:2380/"], { m1: ["a", "b"], m2: ["fd00::1"] }],
    [["m1,m2", "m3"], { m1: undefined, m2: undefined, m3: undefined }],
  ])("%p", (words, expected) => {
    const found = parseMembers(words).map(({ name, hosts }) => [name, hosts] as const);
    expect(Object.fromEntries(found)).toEqual(expected);
  });

  test.each([
    "",
    "0.0.0.0",
    "[::]:2380",
    "a b",
    "10.0.0",
    "10.0.0.256",
    "fe80::1%eth0",
    "unix:///run/a",
    "-a",
  ])("%p is not a valid host", (text) => expect(() => parseHost(text)).toThrow(JSON.stringify(text)));

  test.each(["../m1=a", ".m1=a", "a/b", "=a", `${"m".repeat(65)}=a`])("%p has no usable name", (word) =>
    expect(() => parseMembers([word])).toThrow(/name|characters/),
  );
});

test("keys are readable only by their owner, and each member's directory is complete", () => {
  const folder = newFolder();
  const made = new CertificateFolder(folder).create(wishes);
  expect(made.length).toBe(7);
  expect(readdirSync(join(folder, "m1")).sort()).toEqual([
    "ca.crt",
    "peer-ca.crt",
    "peer.crt",
    "peer.key",
    "server.crt",
    "server.key",
  ]);
  for (const { key } of made) expect(statSync(key!).mode & 0o777).toBe(0o600);
  for (const { certificate } of made) {
    const authority = read(folder, /peer(?:-ca)?\.crt$/.test(certificate) ? "peer-ca.crt" : "ca.crt");
    expect(read(certificate).verify(authority.publicKey)).toBe(true);
  }
  expect(read(folder, "m2", "peer.crt").subjectAltName).toStartWith(
    "DNS:m2, DNS:localhost, IP Address:127.0.0.1",
  );
});

test("no file is overwritten, and nothing is written if one file conflicts", () => {
  const folder = newFolder();
  new CertificateFolder(folder).create(wishes);
  const before = readFileSync(join(folder, "m1/server.crt"), "utf8");
  const again = { ...wishes, members: parseMembers(["m3=10.0.0.3", "m1=10.0.0.9"]), clients: [] };
  expect(() => new CertificateFolder(folder).create(again)).toThrow(
    "m1/server.crt already exists; use --renew",
  );
  expect(existsSync(join(folder, "m3"))).toBe(false);
  expect(readFileSync(join(folder, "m1/server.crt"), "utf8")).toBe(before);
});

test("a second run changes nothing, even without the keys of the CAs, and a longer list adds what is missing", () => {
  const folder = newFolder();
  const contents = () =>
    Object.fromEntries(
      [...new Bun.Glob("**").scanSync(folder)].map((file) => [
        file,
        readFileSync(join(folder, file), "utf8"),
      ]),
    );
  const create = (...members: string[]) =>
    new CertificateFolder(folder).create({ ...wishes, members: parseMembers(members) });
  create("m1=M1.example,fd00:0::1");
  const before = contents();
  const added = create("m1=M1.example,fd00:0::1", "m2").filter(({ unchanged }) => !unchanged);
  expect(added.map(({ certificate }) => certificate)).toEqual(
    ["m2/server.crt", "m2/peer.crt"].map((file) => join(folder, file)),
  );
  expect(contents()).toMatchObject(before);
  for (const file of ["ca.key", "peer-ca.key", "m2/server.key"]) rmSync(join(folder, file));
  const offline = contents();
  expect(create("m1=m1.example", "m2").every(({ unchanged }) => unchanged)).toBe(true);
  expect(new CertificateFolder(folder).addPeerCa(1).unchanged).toBe(true);
  expect(contents()).toEqual(offline);
});

test("an existing certificate that would not work is a conflict", () => {
  const [folder, other] = [newFolder(), newFolder()];
  for (const one of [folder, other]) new CertificateFolder(one, Date.parse("2026-01-01")).create(wishes);
  const again = (day: string) => () => new CertificateFolder(folder, Date.parse(day)).create(wishes);
  expect(again("2027-02-01")).toThrow("expired on 2027-01-01");
  copyFileSync(join(other, "client.key"), join(folder, "client.key"));
  expect(again("2026-02-01")).toThrow("client.key does not match");
  copyFileSync(join(other, "client.crt"), join(folder, "client.crt"));
  expect(again("2026-02-01")).toThrow("client.crt already exists; it was not issued for this name by the CA");
  rmSync(join(folder, "client.crt"));
  expect(again("2026-02-01")).toThrow("client.key exists, but its certificate is missing");
});

test("a renewed certificate keeps key and hosts, and its key may be elsewhere", () => {
  const folder = newFolder();
  new CertificateFolder(folder, Date.parse("2026-01-01")).create(wishes);
  const before = read(folder, "m1/server.crt");
  rmSync(join(folder, "m1/server.key"));
  const renewed = { members: parseMembers(["m1"]), clients: [], days: 30 };
  new CertificateFolder(folder, Date.parse("2026-12-01")).renew(renewed);
  const after = read(folder, "m1/server.crt");
  expect(after.publicKey.equals(before.publicKey)).toBe(true);
  expect(after.subjectAltName).toBe(before.subjectAltName);
  expect(new Date(after.validTo)).toEqual(new Date("2026-12-31"));
  expect(read(folder, "m2/server.crt").validTo).toBe(before.validTo);
  new CertificateFolder(folder).renew({ ...renewed, members: parseMembers(["m1=10.0.0.9"]) });
  expect(read(folder, "m1/peer.crt").subjectAltName).toStartWith("IP Address:10.0.0.9, DNS:localhost");
});

test("certificates that the command did not create are not renewed", () => {
  const folder = newFolder();
  new CertificateFolder(folder).create({ ...wishes, clients: ["Jürgen + 1"] });
  new CertificateFolder(folder).renew({ ...wishes, clients: ["Jürgen + 1"] });
  copyFileSync(join(folder, "m1/server.crt"), join(folder, "m1.crt"));
  const before = readFileSync(join(folder, "m2/peer.crt"), "utf8");
  const all = { ...wishes, clients: ["m1"] };
  expect(() => new CertificateFolder(folder).renew(all)).toThrow("m1.crt was not created by this command");
  expect(readFileSync(join(folder, "m2/peer.crt"), "utf8")).toBe(before);
});

test("an expired CA cannot sign until it is renewed, and its certificates stay valid", () => {
  const folder = newFolder();
  new CertificateFolder(folder, Date.parse("2026-01-01")).create(wishes);
  const later = new CertificateFolder(folder, Date.parse("2036-06-01"));
  expect(() => later.renew(wishes)).toThrow("expired on 2035-12-30; renew it first with --renew ca");
  later.renewCas(1);
  const authority = read(folder, "m1/ca.crt");
  expect(read(folder, "ca.crt").fingerprint256).toBe(authority.fingerprint256);
  expect(read(folder, "m1/peer-ca.crt").validTo).toBe(authority.validTo);
  const old = read(folder, "m1/server.crt");
  expect([old.checkIssued(authority), old.verify(authority.publicKey)]).toEqual([true, true]);
  // No certificate outlives its authority.
  const [made] = later.renew({ ...wishes, days: 5000 });
  expect(made!.until).toEqual(new Date(authority.validTo));
});

test("other CAs added to a bundle are preserved", () => {
  const [folder, other] = [newFolder(), newFolder()];
  for (const one of [folder, other]) new CertificateFolder(one).create(wishes);
  const added = readFileSync(join(other, "ca.crt"), "utf8");
  const files = [join(folder, "ca.crt"), join(folder, "m1/ca.crt")];
  const before = readFileSync(files[0]!, "utf8");
  for (const file of files) appendFileSync(file, added);
  new CertificateFolder(folder).renew(wishes);
  for (const file of files) expect(readFileSync(file, "utf8")).toBe(before + added);
  new CertificateFolder(folder).renewCas(1);
  for (const file of files) {
    const text = readFileSync(file, "utf8");
    expect(text).toEndWith(`-----END CERTIFICATE-----\n${added}`);
    expect(text).not.toContain(before);
  }
});

test("the error for an unusable CA names the file and the fix", () => {
  const folder = newFolder();
  const other = newFolder();
  for (const one of [folder, other]) new CertificateFolder(one).create(wishes);
  const problem = (): string => {
    try {
      new CertificateFolder(folder).create({ ...wishes, members: [], clients: ["alice"] });
      return "none";
    } catch (error) {
      return String(error).replaceAll(`${folder}/`, "").replace("BadFolder: ", "");
    }
  };
  const key = join(folder, "ca.key");
  chmodSync(key, 0o640);
  expect(problem()).toBe("ca.key is accessible to other users (mode 640); run chmod 600 ca.key");
  rmSync(key);
  expect(problem()).toStartWith("ca.key is missing, but is required for signing; restore it");
  copyFileSync(join(other, "ca.key"), key);
  expect(problem()).toBe("ca.key does not match ca.crt; restore the correct key");
  writeFileSync(key, "no key");
  expect(problem()).toStartWith("ca.key is not a valid private key");
  rmSync(join(folder, "ca.crt"));
  expect(problem()).toStartWith("ca.crt is missing; restore it");
});

slowTest("the command lists the created files, and reports errors in one line", () => {
  const folder = newFolder();
  const certs = (...argv: string[]) => {
    const { exitCode, stdout, stderr } = Bun.spawnSync([
      ...keelsonCommand(),
      "certs",
      ...(argv.some((word) => word.startsWith("--dir")) ? [] : ["--dir", folder]),
      ...argv,
    ]);
    return { code: exitCode, out: stdout.toString(), error: stderr.toString() };
  };
  expect(certs()).toMatchObject({ code: 2, out: "" });
  expect(certs("--renew")).toEqual({
    code: 1,
    out: "",
    error: `keelson certs: ${folder} contains no certificates\n`,
  });
  expect(certs("m1=10.0.0.1").out).toMatch(/m1\/server.crt +until \d{4}-\d\d-\d\d +for 10.0.0.1, localhost/);
  expect(JSON.parse(certs("--client", "alice", "-w", "json").out)).toMatchObject([
    { certificate: join(folder, "alice.crt"), key: join(folder, "alice.key") },
  ]);
  expect([...certs("--renew", "ca", "m1").out.matchAll(/^\S+/gm)].map(String)).toEqual(
    ["ca.crt", "peer-ca.crt", "m1/server.crt", "m1/peer.crt"].map((name) => join(folder, name)),
  );
  expect(certs("m1=10.0.0.1", "--client", "alice")).toMatchObject({
    code: 0,
    out: expect.stringContaining("(unchanged)"),
  });
  expect(certs("m1=10.0.0.9")).toMatchObject({ code: 1, out: "" });
  expect(certs("m2=0.0.0.0")).toMatchObject({ code: 2, out: "" });
  expect(certs("m2=10.0.0.2", "--dir=")).toMatchObject({ code: 2, out: "" });
  expect(certs("m2=10.0.0.2", "--dir", join(folder, "ca.crt")).error).toContain(
    "ca.crt is not a directory; specify a directory",
  );
  expect(certs("m2=10.0.0.2", "--dir", "/proc/none").error).toContain("cannot save the certificates: ENOENT");
});
