import { expect, test } from "bun:test";
import { createPrivateKey, generateKeyPairSync, X509Certificate } from "node:crypto";
import { type CertificateRequest, makeCertificate } from "./certificate";

const from = new Date("2026-01-02T03:04:05Z");
const until = new Date("2060-01-02T03:04:05Z");
const authority = makeCertificate({ commonName: "authority", uses: ["authority"], from, until });

const issue = (request: Partial<CertificateRequest> = {}, issuer = authority) =>
  makeCertificate({ commonName: "m1", uses: ["server", "client"], from, until, ...request }, issuer);

test("a certificate has the requested subject, hosts, key usage and validity period", () => {
  const hosts = ["m1.example", "*.m1.example", "10.0.0.1", "::1", "fd00:1::ffff:0:2", "::ffff:10.0.0.1"];
  const { certificate, key } = issue({ hosts });
  const read = new X509Certificate(certificate);
  expect(read.subject).toBe("CN=m1");
  expect(read.issuer).toBe("CN=authority");
  expect(read.subjectAltName).toBe(
    "DNS:m1.example, DNS:*.m1.example, IP Address:10.0.0.1, IP Address:0:0:0:0:0:0:0:1, " +
      "IP Address:FD00:1:0:0:0:FFFF:0:2, IP Address:0:0:0:0:0:FFFF:A00:1",
  );
  expect(read.keyUsage).toEqual(["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"]);
  expect([new Date(read.validFrom), new Date(read.validTo)]).toEqual([from, until]);
  expect(read.ca).toBe(false);
  expect(read.checkPrivateKey(createPrivateKey(key))).toBe(true);
  expect(createPrivateKey(key).asymmetricKeyDetails?.namedCurve).toBe("prime256v1");
  const signer = new X509Certificate(authority.certificate);
  expect([signer.ca, read.verify(signer.publicKey), read.checkIssued(signer)]).toEqual([true, true, true]);
});

test("CAs with other key types can sign, and a supplied key is reused", () => {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const key = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  const issuer = makeCertificate({ commonName: "Ünïcode", uses: ["authority"], from, until }, undefined, key);
  expect(issuer.key).toBe(key);
  const read = new X509Certificate(issue({}, issuer).certificate);
  expect(read.verify(new X509Certificate(issuer.certificate).publicKey)).toBe(true);
});
