/** Our own commands over TLS: flags, variables, and what users are told about files that do not fit. */
import { afterAll, describe, expect, test } from "bun:test";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type CertificatePair, type CertificateRequest, makeCertificate } from "../base/crypto/certificate";
import { type ClientTlsFlags, ClientTlsSettings } from "./client-tls";
import { runCaptured } from "../command/framework/test-support";
import { healthCommand } from "../command/health";

const folder = mkdtempSync(join(tmpdir(), "keelson-client-tls-"));
const file = (name: string): string => join(folder, name);
const dayMs = 86_400_000;
const from = new Date(Date.now() - 30 * dayMs);
const until = new Date(Date.now() + dayMs);

function save(name: string, request: Partial<CertificateRequest>, issuer?: CertificatePair): CertificatePair {
  const pair = makeCertificate({ commonName: name, uses: ["client"], from, until, ...request }, issuer);
  writeFileSync(file(`${name}.crt`), pair.certificate);
  writeFileSync(file(`${name}.key`), pair.key, { mode: 0o600 });
  return pair;
}

const authority = save("ca", { uses: ["authority"] });
const stranger = save("stranger", { uses: ["authority"] });
const hosts = ["127.0.0.1"];
const past = new Date("2026-01-02");
save("client", {}, authority);
save("expired", { from: new Date("2026-01-01"), until: past }, authority);
writeFileSync(file("text"), "hello");
const healthy = () => Response.json({ health: "true" });

/** Starts a server whose certificate differs in something. */
function serve(name: string, request: Partial<CertificateRequest> = {}, issuer = authority, more = {}) {
  const { certificate, key } = save(name, { hosts, uses: ["server"], ...request }, issuer);
  const tls = { cert: certificate, key, ...more };
  return Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: healthy, tls });
}

const plain = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: healthy });
const servers = {
  plain,
  good: serve("good"),
  mutual: serve("mutual", {}, authority, {
    ca: authority.certificate,
    requestCert: true,
    rejectUnauthorized: true,
  }),
  stranger: serve("of-stranger", {}, stranger),
  expired: serve("late", { until: past, from: new Date("2026-01-01") }),
  elsewhere: serve("elsewhere", { hosts: ["10.0.0.1"] }),
};
afterAll(async () => {
  await Promise.all(Object.values(servers).map((server) => server.stop(true)));
  rmSync(folder, { recursive: true });
});

async function health(
  argv: readonly string[],
  environment: Record<string, string> = {},
): Promise<{ code: number; text: string }> {
  const { code, out, error } = await runCaptured(
    "keelson health",
    healthCommand(() => undefined),
    argv,
    environment,
  );
  return { code, text: error + out };
}
const at = (server: keyof typeof servers): string => `127.0.0.1:${servers[server].port}`;
const trusted = ["--cacert", file("ca.crt")];
const own = [...trusted, `--cert=${file("client.crt")}`, "--key", file("client.key")];

test("health accepts etcdctl's flags and variables, and uses TLS when a file is given", async () => {
  expect(await health([at("good"), ...trusted])).toEqual({
    code: 0,
    text: `https://${at("good")} is healthy\n`,
  });
  expect((await health([at("mutual"), ...own])).code).toBe(0);
  const variables = {
    ETCDCTL_CACERT: file("ca.crt"),
    ETCDCTL_CERT: file("client.crt"),
    ETCDCTL_KEY: file("client.key"),
  };
  expect((await health(["--endpoints", `${at("good")},${at("mutual")}`], variables)).code).toBe(0);
  expect((await health([`http://${at("plain")}`], variables)).code).toBe(0);
  const missing = { ETCDCTL_CACERT: file("none") };
  expect((await health([`http://${at("plain")}`], missing)).code).toBe(0);
  const skip = { ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true" };
  expect((await health([`https://${at("stranger")}`], skip)).code).toBe(0);
  expect((await health([`https://${at("stranger")}`, "--insecure-skip-tls-verify=false"], skip)).code).toBe(
    1,
  );
  expect((await health([`https://${at("elsewhere")}`, "--insecure-skip-tls-verify"])).code).toBe(0);
});

test.each([
  ["stranger", "signed by an unknown CA; specify the CA certificate with --cacert"],
  ["expired", "has expired; renew it"],
  ["elsewhere", "is not valid for this host"],
  ["mutual", "may require a client certificate that it trusts (--cert and --key)"],
  ["plain", "may not use TLS (http://)"],
] as const)("a server that is %s is reported as unhealthy, with the reason", async (server, why) => {
  const { code, text } = await health([at(server), ...trusted]);
  expect(text).toContain(why);
  expect(code).toBe(1);
});

test("a plaintext connection to a TLS port is detected", async () => {
  expect((await health([`http://${at("good")}`])).text).toContain("use https://");
});

const settingsOf = (flags: ClientTlsFlags, environment = {}, warnings: string[] = []) =>
  new ClientTlsSettings(flags, environment).checked((line) => warnings.push(line));

describe("files", () => {
  const flags = (cacert?: string, cert?: string, key?: string) => ({
    ...(cacert && { cacert: file(cacert) }),
    ...(cert && { cert: file(cert) }),
    ...(key && { key: file(key) }),
  });
  test.each([
    ["a file that is missing", flags("none"), "--cacert: cannot read", "(ENOENT)"],
    ["a file of another kind", flags("text"), "--cacert: ", "text contains no PEM data"],
    ["a key in place of a certificate", flags("ca.key"), "--cacert: ", "ca.key contains no PEM certificate"],
    ["a certificate without its key", flags("ca.crt", "client.crt"), "--cert requires --key", ""],
    ["a key without its certificate", flags("ca.crt", undefined, "client.key"), "--key requires --cert", ""],
    [
      "the key of another certificate",
      flags("ca.crt", "client.crt", "ca.key"),
      "--key: ",
      "client.crt; specify a matching certificate and key",
    ],
    [
      "a certificate in place of the key",
      flags("ca.crt", "client.crt", "client.crt"),
      "--key: ",
      "contains no PEM private key",
    ],
  ])("%s", (_, given, begin, part) => {
    const read = () => settingsOf(given);
    expect(read).toThrow(begin);
    expect(read).toThrow(part);
  });

  test("errors name the environment variable, and a flag overrides it", () => {
    const variables = { ETCDCTL_CACERT: file("none"), ETCDCTL_KEY: "" };
    expect(() => settingsOf({}, variables)).toThrow("ETCDCTL_CACERT: cannot read");
    expect(settingsOf(flags("ca.crt"), variables).caFile).toBe(file("ca.crt"));
    expect(() => settingsOf({}, { ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "perhaps" })).toThrow("perhaps");
    expect(new ClientTlsSettings({}, { ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "1" }).prefersTls).toBe(false);
  });

  test("an expired certificate and a world-readable key cause warnings", () => {
    const warnings: string[] = [];
    chmodSync(file("expired.key"), 0o644);
    settingsOf(flags(undefined, "expired.crt", "expired.key"), {}, warnings);
    expect(warnings).toEqual([
      `--cert: ${file("expired.crt")} expired on 2026-01-02; renew it`,
      `--key: ${file("expired.key")} is world-readable; run chmod 600 ${file("expired.key")}`,
    ]);
  });
});
