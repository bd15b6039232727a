/**
 * Writes a certificate and its key as a PKCS #12 file (RFC 7292), which browsers import. It uses 3DES and an HMAC with
 * SHA-1, because macOS before version 15 rejects the newer algorithms. All other importers accept both.
 */
import {
  createCipheriv,
  createHash,
  createHmac,
  type KeyObject,
  randomBytes,
  type X509Certificate,
} from "node:crypto";
import { der, derTag, objectId } from "../../base/crypto/der";

const iterations = 2_048;
const saltBytes = 8;
/** The block size of SHA-1. */
const blockBytes = 64;
const bmpStringTag = 0x1e;
/** The purposes of derived bytes. */
const purposes = { key: 1, iv: 2, mac: 3 } as const;

const oid = {
  data: objectId("1.2.840.113549.1.7.1"),
  encryptedData: objectId("1.2.840.113549.1.7.6"),
  friendlyName: objectId("1.2.840.113549.1.9.20"),
  localKeyId: objectId("1.2.840.113549.1.9.21"),
  x509Certificate: objectId("1.2.840.113549.1.9.22.1"),
  shaAndTripleDes: objectId("1.2.840.113549.1.12.1.3"),
  shroudedKeyBag: objectId("1.2.840.113549.1.12.10.1.2"),
  certBag: objectId("1.2.840.113549.1.12.10.1.3"),
  sha1: objectId("1.3.14.3.2.26"),
} as const;

const sequence = (...parts: readonly Uint8Array[]): Buffer => der(derTag.sequence, ...parts);
const octets = (bytes: Uint8Array): Buffer => der(derTag.octetString, bytes);
const explicit = (element: Uint8Array): Buffer => der(0xa0, element);
const integer = (...bytes: readonly number[]): Buffer => der(derTag.integer, Buffer.from(bytes));
const data = (content: Uint8Array): Buffer => sequence(oid.data, explicit(octets(content)));
const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le").swap16();
const sha1 = (bytes: Uint8Array): Buffer => createHash("sha1").update(bytes).digest();
const iterationCount = integer(iterations >> 8, iterations & 0xff);

/** `name` is what the browser shows for the certificate. */
export function writePkcs12(
  name: string,
  certificate: X509Certificate,
  key: KeyObject,
  password: string,
): Buffer {
  const attributes = [
    sequence(oid.friendlyName, der(derTag.set, der(bmpStringTag, utf16(name)))),
    sequence(oid.localKeyId, der(derTag.set, octets(sha1(certificate.raw)))),
  ].sort(Buffer.compare);
  const bags = (type: Buffer, value: Buffer): Buffer =>
    sequence(sequence(type, explicit(value), der(derTag.set, ...attributes)));
  const certificates = encrypt(
    bags(oid.certBag, sequence(oid.x509Certificate, explicit(octets(certificate.raw)))),
    password,
  );
  const hiddenKey = encrypt(key.export({ type: "pkcs8", format: "der" }), password);
  const content = sequence(
    sequence(
      oid.encryptedData,
      explicit(
        sequence(integer(0), sequence(oid.data, certificates.algorithm, der(0x80, certificates.bytes))),
      ),
    ),
    data(bags(oid.shroudedKeyBag, sequence(hiddenKey.algorithm, octets(hiddenKey.bytes)))),
  );
  const salt = randomBytes(saltBytes);
  const mac = createHmac("sha1", derive(password, salt, purposes.mac, 20))
    .update(content)
    .digest();
  const digest = sequence(sequence(oid.sha1, Buffer.of(0x05, 0)), octets(mac));
  return sequence(integer(3), data(content), sequence(digest, octets(salt), iterationCount));
}

function encrypt(plain: Uint8Array, password: string): { algorithm: Buffer; bytes: Buffer } {
  const salt = randomBytes(saltBytes);
  const cipher = createCipheriv(
    "des-ede3-cbc",
    derive(password, salt, purposes.key, 24),
    derive(password, salt, purposes.iv, 8),
  );
  return {
    algorithm: sequence(oid.shaAndTripleDes, sequence(octets(salt), iterationCount)),
    bytes: Buffer.concat([cipher.update(plain), cipher.final()]),
  };
}

/** The key derivation of RFC 7292, appendix B.2. */
function derive(password: string, salt: Buffer, purpose: number, length: number): Buffer {
  const repeated = (bytes: Buffer): Buffer =>
    Buffer.alloc(blockBytes * Math.ceil(bytes.length / blockBytes), bytes);
  const input = Buffer.concat([repeated(salt), repeated(utf16(`${password}\0`))]);
  let output = Buffer.alloc(0);
  while (output.length < length) {
    let hash: Buffer = Buffer.concat([Buffer.alloc(blockBytes, purpose), input]);
    for (let round = 0; round < iterations; round++) hash = sha1(hash);
    output = Buffer.concat([output, hash]);
    // Each block of the input, as a big-endian number, grows by the repeated hash plus one.
    const addend = repeated(hash);
    for (let start = 0; start < input.length; start += blockBytes) {
      for (let at = blockBytes - 1, carry = 1; at >= 0; at--, carry >>= 8) {
        carry += input[start + at]! + addend[at]!;
        input[start + at] = carry & 0xff;
      }
    }
  }
  return output.subarray(0, length);
}
