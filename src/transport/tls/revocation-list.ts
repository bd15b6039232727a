/** Reads revocation lists (RFC 5280, section 5). */
import { derChildren, derTag, readDer } from "../../der";

/**
 * Returns the serial numbers of the revoked certificates, in the format of `X509Certificate.serialNumber`. As in etcd,
 * the CRL's issuer and age are ignored. Throws if `file` is not a CRL in PEM or DER form.
 */
export function revokedSerials(file: Buffer): ReadonlySet<string> {
  const text = /-----BEGIN X509 CRL-----([^-]*)-----END/.exec(file.toString("latin1"))?.[1];
  const bytes = text === undefined ? file : Buffer.from(text, "base64");
  const [content] = derChildren(bytes, readDer(bytes, 0));
  const fields = derChildren(bytes, content!);
  // The CRL's fields are: [version], signature, issuer, thisUpdate, [nextUpdate], [revokedCertificates]. Those in
  // brackets are optional. Start at thisUpdate.
  let at = fields[0]?.tag === derTag.integer ? 3 : 2;
  const isDate = (tag: number | undefined) => tag === derTag.utcTime || tag === derTag.generalizedTime;
  if (!isDate(fields[at]?.tag)) throw new Error("is no revocation list");
  while (isDate(fields[at]?.tag)) at++;
  const list = fields[at];
  if (list?.tag !== derTag.sequence) return new Set();
  return new Set(
    derChildren(bytes, list).map((entry) => {
      const { start, end } = derChildren(bytes, entry)[0]!;
      const serial = Buffer.from(bytes.subarray(start, end)).toString("hex").toUpperCase();
      return serial.replace(/^(?:00)+(?=..)/, "");
    }),
  );
}
