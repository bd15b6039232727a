/** A real Kubernetes API server, from conda-forge, and certificates like kubeadm's. */
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cacheDirs, ensureDebianProgram, progress, runToEnd, which, writableCacheDir } from "./install";

const kubernetesVersion = "1.34.3";

/** Returns the path of kube-apiserver, and installs it if necessary. */
export function ensureApiServer(): string {
  const folder = `kubernetes-${kubernetesVersion}`;
  const present = cacheDirs()
    .map((dir) => join(dir, folder, "bin/kube-apiserver"))
    .find((path) => existsSync(path));
  if (present !== undefined) return present;
  if (which("micromamba") === undefined) {
    const onPath = which("kube-apiserver");
    if (onPath === undefined)
      throw new Error("the tests need kube-apiserver on PATH, or micromamba to install it");
    return onPath;
  }
  const prefix = join(writableCacheDir(), folder);
  rmSync(prefix, { recursive: true, force: true });
  progress(`installing kube-apiserver ${kubernetesVersion}`);
  const from = ["--override-channels", "-c", "conda-forge"];
  runToEnd([
    "micromamba",
    "create",
    "-qy",
    "-p",
    prefix,
    ...from,
    "--no-deps",
    `kubernetes-server=${kubernetesVersion}`,
  ]);
  return join(prefix, "bin/kube-apiserver");
}

/** Writes a certificate as kubeadm does: RSA with 2,048 bits, and a PKCS #1 key. The file "ca" signs all others. */
export function issueCertificate(
  pki: string,
  file: string,
  name: string,
  ...extensions: readonly string[]
): void {
  const openssl = ensureDebianProgram("openssl", "openssl");
  const path = join(pki, file);
  const isAuthority = file === "ca";
  const all = [
    `basicConstraints=critical,CA:${isAuthority}`,
    `keyUsage=critical,digitalSignature,keyEncipherment${isAuthority ? ",keyCertSign" : ""}`,
    ...extensions,
  ];
  runToEnd([openssl, "genrsa", "-traditional", "-out", `${path}.key`, "2048"]);
  const issuer = isAuthority ? "" : ` -CA ${pki}/ca.crt -CAkey ${pki}/ca.key`;
  const request = `req -x509 -config /dev/null -days 365 -subj /CN=${name} -key ${path}.key -out ${path}.crt${issuer}`;
  runToEnd([openssl, ...request.split(" "), ...all.flatMap((one) => ["-addext", one])]);
}
