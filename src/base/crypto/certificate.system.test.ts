import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureDebianProgram } from "../../../test/tools/install";
import { scratchDir } from "../../../test/tools/server";
import { type CertificateRequest, makeCertificate } from "./certificate";

const validity = { from: new Date("2026-01-02T03:04:05Z"), until: new Date("2060-01-02T03:04:05Z") };
const authority = makeCertificate({ commonName: "authority", uses: ["authority"], ...validity });
const issue = (request: Partial<CertificateRequest>) =>
  makeCertificate({ commonName: "m1", uses: ["server", "client"], ...validity, ...request }, authority);

test("OpenSSL accepts the chain strictly, for each purpose and host", () => {
  const openssl = ensureDebianProgram("openssl");
  const folder = scratchDir("certificate");
  const [ca, own] = [join(folder, "ca.crt"), join(folder, "own.crt")];
  writeFileSync(ca, authority.certificate);
  writeFileSync(own, issue({ hosts: ["m1.example", "10.0.0.1"] }).certificate);
  const verify = (...options: string[]): boolean =>
    Bun.spawnSync([openssl, "verify", "-x509_strict", "-CAfile", ca, ...options, own]).exitCode === 0;
  expect(verify("-purpose", "sslserver", "-verify_hostname", "m1.example")).toBe(true);
  expect(verify("-purpose", "sslclient", "-verify_ip", "10.0.0.1")).toBe(true);
  expect(verify("-verify_ip", "10.0.0.2")).toBe(false);
  writeFileSync(own, issue({ uses: ["client"] }).certificate);
  expect(verify("-purpose", "sslclient")).toBe(true);
  expect(verify("-purpose", "sslserver")).toBe(false);
});
