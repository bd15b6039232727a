import { expect, test } from "bun:test";
import {
  type CertificatePair,
  type CertificateRequest,
  makeCertificate,
} from "../../base/crypto/certificate";
import { parseCertificate } from "../../client/x509/parse";
import { certificateBlocks } from "../../client/x509/pem";
import { revocationProblem } from "./client-check";

const ca: CertificateRequest = {
  commonName: "ca",
  uses: ["authority"],
  from: new Date("2020-01-01"),
  until: new Date("9999-01-01"),
};
const parsed = ({ certificate }: CertificatePair) => parseCertificate(certificateBlocks(certificate)[0]!);

test("revocation covers an intermediate that has its root's subject, but not the root's own serial number", () => {
  const root = makeCertificate(ca);
  const intermediate = makeCertificate(ca, root);
  const chain = [
    makeCertificate({ ...ca, commonName: "web", uses: ["client"] }, intermediate),
    intermediate,
    root,
  ].map(parsed);
  const isRejected = chain.map(
    ({ x509 }) => revocationProblem(chain, new Set([x509.serialNumber])) !== undefined,
  );
  expect(isRejected).toEqual([true, true, false]);
});
