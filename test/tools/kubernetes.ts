/** A real Kubernetes API server, from conda-forge, and certificates like kubeadm's. */
import { join } from "node:path";
import { condaTool, ensureDebianProgram, runToEnd } from "./install";

export const apiServerTool = condaTool("kube-apiserver", "kubernetes-server", "1.34.3");

/** Writes a certificate as kubeadm does: RSA with 2,048 bits, and a PKCS #1 key. The file "ca" signs all others. */
export function issueCertificate(
  pki: string,
  file: string,
  name: string,
  ...extensions: readonly string[]
): void {
  const openssl = ensureDebianProgram("openssl");
  const path = join(pki, file);
  const isCa = file === "ca";
  const all = [
    `basicConstraints=critical,CA:${isCa}`,
    `keyUsage=critical,digitalSignature,keyEncipherment${isCa ? ",keyCertSign" : ""}`,
    ...extensions,
  ];
  runToEnd([openssl, "genrsa", "-traditional", "-out", `${path}.key`, "2048"]);
  const issuer = isCa ? "" : ` -CA ${pki}/ca.crt -CAkey ${pki}/ca.key`;
  const request = `req -x509 -config /dev/null -days 365 -subj /CN=${name} -key ${path}.key -out ${path}.crt${issuer}`;
  runToEnd([openssl, ...request.split(" "), ...all.flatMap((one) => ["-addext", one])]);
}
