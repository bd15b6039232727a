/** Real Kubernetes programs and Helm, from conda-forge, and certificates like kubeadm's. */
import { join } from "node:path";
import { condaTool, ensureDebianProgram, runToEnd } from "./install";

const kubernetesVersion = "1.34.3";

export const apiServerTool = condaTool("kube-apiserver", "kubernetes-server", kubernetesVersion);
export const controllerManagerTool = condaTool(
  "kube-controller-manager",
  "kubernetes-server",
  kubernetesVersion,
);
export const helmTool = condaTool("helm", "kubernetes-helm", "4.2.0");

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
