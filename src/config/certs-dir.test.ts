import { afterAll, describe, expect, test } from "bun:test";
import { cpSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { makeCertificate } from "../base/crypto/certificate";
import { readKeyPair } from "../client/tls";
import { readArguments } from "./arguments";
import { type ClientTlsFlags, ClientTlsSettings } from "./client-tls";
import { buildOptions } from "./complete-options";

const scratch = mkdtempSync(join(tmpdir(), "keelson-certs-dir-"));
afterAll(() => rmSync(scratch, { recursive: true }));

const newPair = (commonName: string) =>
  makeCertificate({ commonName, uses: ["client"], from: new Date(0), until: new Date("2100-01-01") });
const pair = newPair("first");

function directoryWith(...files: readonly string[]): string {
  const directory = mkdtempSync(join(scratch, "d"));
  for (const file of files) {
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    writeFileSync(join(directory, file), file.endsWith(".key") ? pair.key : pair.certificate, {
      mode: 0o640,
    });
  }
  return directory;
}

const under = (folder: string, files: readonly string[]) => files.map((file) => join(folder, file));
const oneCa = ["ca.crt", "server.crt", "server.key", "peer.crt", "peer.key"];
const member = [...oneCa, "peer-ca.crt"];
const secret = ["ca.crt", "tls.crt", "tls.key"];
const issuer = ["ca.crt", "peer-ca.crt", ...under("m1", member), ...under("m2.example", member)];

const optionsOf = (directory: string, flags: string) =>
  buildOptions(
    readArguments([`--certs-dir=${directory}`, ...flags.split(" ").filter(Boolean)]),
    [],
    {},
    "m2.lan",
  );

describe("the server", () => {
  test.each([
    [member, "", "server.crt ca.crt peer.crt peer-ca.crt"],
    [oneCa, "", "server.crt ca.crt peer.crt ca.crt"],
    [issuer, "--name=m1", "m1/server.crt m1/ca.crt m1/peer.crt m1/peer-ca.crt"],
    [under("m1", member), "", "m1/server.crt m1/ca.crt m1/peer.crt m1/peer-ca.crt"],
    [
      issuer,
      "--peers=m1,m2",
      "m2.example/server.crt m2.example/ca.crt m2.example/peer.crt m2.example/peer-ca.crt",
    ],
    [secret, "", "tls.crt ca.crt tls.crt ca.crt"],
    [[...secret, ...under("peer", secret)], "", "tls.crt ca.crt peer/tls.crt peer/ca.crt"],
    [
      ["peer.crt", "peer.key", "server.crt"],
      "--cert-file=c --key-file=k --trusted-ca-file=a --peer-trusted-ca-file=b",
      "c a peer.crt b",
    ],
    [secret, "--client-cert-auth=false", "tls.crt none tls.crt ca.crt"],
  ])("chooses its files, case %#", (files, flags, expected) => {
    const directory = directoryWith(...files);
    const { clientTls, peerTls, namesUsers, listenPeerEndpoints } = optionsOf(directory, flags);
    const used = [clientTls!, peerTls!].flatMap((tls) => [tls.certFile, tls.trustedCaFile ?? "none"]);
    expect(used.join(" ").replaceAll(`${directory}/`, "")).toBe(expected);
    expect(namesUsers).toBe(!expected.includes("none"));
    expect(listenPeerEndpoints[0]!.scheme).toBe("https");
  });

  test.each([
    [[], "", "expected tls.crt, server.crt or default/server.crt"],
    [issuer, "--name=m3", "m3/server.crt not found; the directory has certificates for m1, m2.example"],
    [under("m1", member), "--peers=m1,m2", "m2/server.crt not found"],
    [[...issuer, "m2.other/server.crt"], "--name=m2", "(m2.example, m2.other)"],
    [[...member, ...secret], "", "both tls.crt and server.crt"],
    [["tls.crt", "ca.crt"], "", "tls.key not found; add it, or set --key-file"],
    [
      ["tls.crt", "tls.key"],
      "",
      "ca.crt not found; add it, or set --trusted-ca-file, or --client-cert-auth=false",
    ],
    [[...secret, "peer/tls.crt", "peer/tls.key"], "", "peer/ca.crt not found"],
    [["peer-ca.crt", ...under("m1", oneCa)], "--name=m1", "m1/peer-ca.crt not found"],
  ])("names missing and ambiguous files, case %#", (files, flags, message) => {
    expect(() => optionsOf(directoryWith(...files), flags)).toThrow(message);
  });

  test("refuses to serve clients without TLS unless certificates are turned off for them", () => {
    const [directory, plain] = [directoryWith(...secret), "--listen-client-urls=http://127.0.0.1:2379"];
    expect(() => optionsOf(directory, plain)).toThrow("--listen-client-urls has no https URL");
    expect(optionsOf(directory, `${plain} --client-cert-auth=false`).listenPeerEndpoints[0]!.scheme).toBe(
      "https",
    );
  });

  test("one of the listeners may have no TLS yet, but not both", () => {
    const [directory, peers] = [directoryWith(...secret), "--listen-peer-urls=http://127.0.0.1:2380"];
    expect(optionsOf(directory, peers).clientTls?.needsClientCertificate).toBe(true);
    const clients = "--listen-client-urls=http://127.0.0.1:2379 --client-cert-auth=false";
    expect(() => optionsOf(directory, `${peers} ${clients}`)).toThrow("--certs-dir: encrypts nothing");
  });

  test("its paths follow the rotation of a Kubernetes secret", () => {
    const directory = directoryWith(...under("..v1", secret));
    symlinkSync("..v1", join(directory, "..data"));
    for (const file of secret) symlinkSync(join("..data", file), join(directory, file));
    const { certFile, keyFile } = optionsOf(directory, "").clientTls!;
    const next = newPair("second");
    cpSync(join(directory, "..v1"), join(directory, "..v2"), { recursive: true });
    writeFileSync(join(directory, "..v2/tls.crt"), next.certificate);
    writeFileSync(join(directory, "..v2/tls.key"), next.key);
    symlinkSync("..v2", join(directory, "..data_tmp"));
    renameSync(join(directory, "..data_tmp"), join(directory, "..data"));
    rmSync(join(directory, "..v1"), { recursive: true });
    expect(readKeyPair(certFile!, keyFile!, false).chain[0]!.x509.subject).toBe("CN=second");
  });
});

describe("client commands", () => {
  const clients = (...names: string[]) => [
    ...issuer,
    ...names.flatMap((name) => [`${name}.crt`, `${name}.key`]),
  ];
  function filesOf(files: readonly string[], flags: ClientTlsFlags): string {
    const directory = directoryWith(...files);
    const settings = new ClientTlsSettings(flags, { KEELSON_CERTS_DIR: directory });
    const { caFile, certFile } = settings.checked((warning) => expect.unreachable(warning));
    expect(settings.prefersTls).toBe(true);
    return `${caFile} ${certFile}`.replaceAll(`${directory}/`, "");
  }

  test.each([
    [secret, {}, "ca.crt tls.crt"],
    [member, {}, "ca.crt server.crt"],
    [["ca.crt"], {}, "ca.crt undefined"],
    [clients("web"), {}, "ca.crt web.crt"],
    [clients("client", "root", "web"), {}, "ca.crt root.crt"],
    [clients("root", "web"), { user: "web:secret" }, "ca.crt web.crt"],
  ])("choose their files, case %#", (files, flags, expected) => {
    expect(filesOf(files, flags)).toBe(expected);
  });

  test("ambiguous certificates are reported, and explicit files take precedence", () => {
    expect(() => filesOf(clients("a", "b"), {})).toThrow("(a.crt, b.crt); choose one with --cert and --key");
    const own = directoryWith("x.crt", "x.key");
    const flags = { cert: join(own, "x.crt"), key: join(own, "x.key") };
    expect(filesOf(clients("a", "b"), flags)).toBe(`ca.crt ${flags.cert}`);
  });
});
