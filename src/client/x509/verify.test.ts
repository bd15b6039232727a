import { expect, test } from "bun:test";
import {
  type CertificatePair,
  type CertificateRequest,
  makeCertificate,
} from "../../base/crypto/certificate";
import { parseCertificate } from "./parse";
import { certificateBlocks } from "./pem";
import { TrustStore } from "./trust-store";
import { chainLengthMax, verifyChain } from "./verify";

const ca: CertificateRequest = {
  commonName: "ca",
  uses: ["authority"],
  from: new Date("2020-01-01"),
  until: new Date("9999-01-01"),
};
const parsed = ({ certificate }: CertificatePair) => parseCertificate(certificateBlocks(certificate)[0]!);

test("the search does not compare lists of names at each step, which would block the event loop", () => {
  const { key } = makeCertificate(ca);
  let reads = 0;
  // Each of these could have issued each of the others.
  const chain = Array.from({ length: chainLengthMax }, (_, at) => {
    const certificate = parsed(makeCertificate({ ...ca, hosts: [`host-${at}`] }, undefined, key));
    return {
      ...certificate,
      get names() {
        reads++;
        return certificate.names;
      },
    };
  });
  const problem = verifyChain(chain, { trust: new TrustStore([]), usage: "client" });
  expect(problem?.reason).toBe("x509: certificate signed by unknown authority");
  expect(reads).toBeLessThanOrEqual(chainLengthMax);
});

test("a certificate with the subject and key of its issuer is valid only if their names differ, as in Go", () => {
  const root = makeCertificate(ca);
  const reasonFor = (hosts: readonly string[]) =>
    verifyChain([parsed(makeCertificate({ ...ca, uses: ["client"], hosts }, root, root.key))], {
      trust: new TrustStore([parsed(root)]),
      usage: "client",
    })?.reason;
  expect(reasonFor(["localhost"])).toBeUndefined();
  expect(reasonFor([])).toBe("x509: certificate signed by unknown authority");
});
