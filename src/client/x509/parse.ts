/** Extracts the fields of an X.509 certificate (RFC 5280) that verification needs. Rejects what Go's parser rejects. */
import { createHash, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { derChildren, derTag, objectId, readDer } from "../../base/crypto/der";
import { attributeText, hasPrefixMask, isDomainConstraint, isEmailAddress, isUri } from "./syntax";

/** Subject alternative names, or one half of a CA's name constraints. */
export interface Names {
  readonly dns: readonly string[];
  readonly emails: readonly string[];
  readonly uris: readonly string[];
  /** 4 or 16 bytes each. In constraints, the address is followed by a mask of the same length. */
  readonly addresses: readonly Buffer[];
}

interface Extensions {
  names: Names;
  /** Undefined without the basic constraints extension. */
  isCa?: boolean;
  pathLengthMax?: number;
  /** The first two bytes of the key usage bits. See `keyUsageBit`. */
  keyUsage?: number;
  extendedKeyUsages?: readonly Oid[];
  subjectKeyId?: string;
  authorityKeyId?: string;
  nameConstraints?: { readonly permitted: Names; readonly excluded: Names };
  policies?: readonly Oid[];
  policyMappings?: readonly (readonly [issuer: Oid, subject: Oid])[];
  requireExplicitPolicy?: number;
  inhibitPolicyMapping?: number;
  inhibitAnyPolicy?: number;
  comment?: string;
  hasUnhandledCritical?: boolean;
}

export interface Certificate extends Readonly<Extensions> {
  readonly raw: Buffer;
  /** The runtime's view, for public keys and signatures. */
  readonly x509: X509Certificate;
  readonly version: number;
  /** "" if the subject has none. If it has several, this is the last one, as in Go. */
  readonly commonName: string;
  /** The encoded names and key, in hex. They are only compared. */
  readonly subject: string;
  readonly issuer: string;
  readonly publicKey: string;
  /**
   * A digest of the subject, the key and the alternative names, which are what makes two certificates the same link of a
   * chain. The search compares it thousands of times, and the sender chooses how long those fields are.
   */
  readonly identity: string;
  readonly signatureAlgorithm: Oid;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

/** An encoded object identifier, in hex. */
export type Oid = string;
export const oid = (dotted: string): Oid => objectId(dotted).toString("hex");

const commonNameOid = oid("2.5.4.3");
const rsaOid = oid("1.2.840.113549.1.1.1");
const checkedKeyTypes: ReadonlySet<Oid> = new Set([rsaOid, oid("1.2.840.10045.2.1"), oid("1.3.101.112")]);
const altNamesOid = oid("2.5.29.17");

export const keyUsageBit = { digitalSignature: 0x8000, keyCertSign: 0x0400 } as const;

/** A DER element with its bytes. */
class Element {
  constructor(readonly whole: Buffer) {
    // The runtime also accepts BER, in which a length or a tag can have more bytes than it needs.
    const [tag = 0, first = 0, second = 0] = whole;
    const isPadded = first > 0x80 && second < (first === 0x81 ? 0x80 : 1);
    if (isPadded || (tag & 0x1f) === 0x1f) throw new Error("x509: malformed certificate");
  }

  get tag(): number {
    return this.whole[0]!;
  }

  get content(): Buffer {
    const { start, end } = readDer(this.whole, 0);
    return this.whole.subarray(start, end);
  }

  get hex(): string {
    return this.whole.toString("hex");
  }

  get children(): Element[] {
    // An extension's value can have trailing bytes, into which no child may extend.
    const own = readDer(this.whole, 0);
    const bytes = this.whole.subarray(0, own.end);
    return derChildren(bytes, own).map(({ at, end }) => new Element(bytes.subarray(at, end)));
  }

  /** The value of a non-negative integer. */
  get count(): number {
    const { content } = this;
    const [first = 0x80, second = 0x80] = content;
    if (first >= 0x80 || (first === 0 && second < 0x80)) throw new Error("x509: invalid integer");
    return content.reduce((sum, byte) => sum * 256 + byte, 0);
  }

  get boolean(): boolean {
    if (!/^0101(?:00|ff)$/.test(this.hex)) throw new Error("x509: invalid boolean");
    return this.content[0] !== 0;
  }

  child(tag: number): Element | undefined {
    return this.children.find((one) => one.tag === tag);
  }

  expect(tag: number): this {
    if (this.tag !== tag) throw new Error("x509: malformed extension");
    return this;
  }
}

const listOf = (value: Element): Element[] => value.expect(derTag.sequence).children;

/** The high bit marks all bytes of a number but its last. Only a policy may have numbers of more than 31 bits. */
const oidForms = {
  plain: /^(?:(?:[\x81-\x87][\x80-\xff]{3}|[\x81-\xff][\x80-\xff]{0,2})?[^\x80-\xff])+$/,
  policy: /^(?:(?:[\x81-\xff][\x80-\xff]*)?[^\x80-\xff])+$/,
};

function oidOf(value: Element, form = oidForms.plain): Oid {
  if (!form.test(value.content.toString("latin1"))) throw new Error("x509: invalid object identifier");
  return value.expect(derTag.objectId).hex;
}

const policyOf = (value: Element): Oid => oidOf(value, oidForms.policy);

/** The attributes of a subject or an issuer. Of several with one type, the last counts. */
function attributesOf(name: Element): Map<Oid, string> {
  const pairs = name.children.flatMap((set) => set.children.map(listOf));
  return new Map(pairs.map(([type, value]) => [oidOf(type!), attributeText(value!.tag, value!.content)]));
}

/** Throws for an RSA, ECDSA or Ed25519 key that is invalid. A CA file may contain keys of other types. */
function checkPublicKey(info: Element, x509: X509Certificate): void {
  const [type, parameters] = listOf(info.children[0]!);
  if (type!.hex === rsaOid && parameters?.hex !== "0500")
    throw new Error("x509: RSA key missing NULL parameters");
  if (!checkedKeyTypes.has(oidOf(type!))) return;
  try {
    void x509.publicKey;
  } catch (error) {
    throw new Error("x509: invalid public key, or unsupported elliptic curve", { cause: error });
  }
}

/** Throws an error with the cause if `raw` is not a valid certificate. */
export function parseCertificate(raw: Buffer): Certificate {
  let x509: X509Certificate;
  try {
    x509 = new X509Certificate(raw);
  } catch (error) {
    throw new Error("x509: malformed certificate", { cause: error });
  }
  if (readDer(raw, 0).end < raw.length) throw new Error("x509: trailing data");
  const [content, outerAlgorithm] = new Element(raw).children;
  const fields = content!.children;
  const version = fields[0]!.tag === 0xa0 ? fields.shift()!.children[0]!.count + 1 : 1;
  const [serial, algorithm, issuer, , subject, publicKey] = fields;
  if (serial!.content[0]! >= 0x80) throw new Error("x509: negative serial number");
  if (algorithm!.hex !== outerAlgorithm!.hex) {
    throw new Error("x509: inner and outer signature algorithm identifiers don't match");
  }
  oidOf(listOf(algorithm!)[0]!);
  attributesOf(issuer!);
  checkPublicKey(publicKey!, x509);
  const [notBeforeMs, notAfterMs] = [x509.validFromDate.getTime(), x509.validToDate.getTime()];
  if (Number.isNaN(notBeforeMs + notAfterMs)) throw new Error("x509: malformed validity");
  const extensions = content!.child(0xa3)?.children[0]?.children ?? [];
  const altNames = extensions.find(({ children }) => children[0]!.hex === altNamesOid)?.children.at(-1);
  const identity = createHash("sha256").update(subject!.whole).update(publicKey!.whole);
  return {
    raw,
    x509,
    version,
    commonName: attributesOf(subject!).get(commonNameOid) ?? "",
    subject: subject!.hex,
    issuer: issuer!.hex,
    publicKey: publicKey!.hex,
    identity: identity.update(altNames?.whole ?? "").digest("hex"),
    signatureAlgorithm: algorithm!.children[0]!.hex,
    notBeforeMs,
    notAfterMs,
    ...parseExtensions(extensions),
  };
}

type ExtensionParser = (value: Element, isCritical: boolean) => Partial<Extensions>;

/** Marks an extension that RFC 5280 forbids to be critical. */
function nonCritical(name: string, parse: ExtensionParser): ExtensionParser {
  return (value, isCritical) => {
    if (isCritical) throw new Error(`x509: ${name} incorrectly marked critical`);
    return parse(value, false);
  };
}

const unhandledIf = (condition: boolean) => (condition ? { hasUnhandledCritical: true } : {});

const extensionParsers: Readonly<Record<Oid, ExtensionParser>> = {
  [oid("2.5.29.14")]: nonCritical("subject key identifier", (value) => ({
    subjectKeyId: value.expect(derTag.octetString).content.toString("hex"),
  })),
  [oid("2.5.29.15")](value) {
    const { content } = value.expect(derTag.bitString);
    const [unusedBits = 8, first = 0, second = 0] = content;
    if (unusedBits > 7 || content.at(-1)! % 2 ** unusedBits !== 0) throw new Error("x509: invalid key usage");
    return { keyUsage: first * 256 + second };
  },
  [altNamesOid](value, isCritical) {
    const names = namesOf(listOf(value), [4, 16]);
    requireAll(names.uris, isUri, "cannot parse URI");
    return { names, ...unhandledIf(isCritical && countOf(names) === 0) };
  },
  [oid("2.5.29.19")](value) {
    // A field in another position is ignored, as in Go.
    const fields = listOf(value);
    const isCa = fields[0]?.tag === derTag.boolean && fields.shift()!.boolean;
    const limit = fields[0]?.tag === derTag.integer ? fields[0] : undefined;
    return { isCa, ...(limit && { pathLengthMax: limit.count }) };
  },
  [oid("2.5.29.30")](value, isCritical) {
    const tags = Buffer.from(listOf(value).map(({ tag }) => tag)).toString("hex");
    if (!/^(?:a0)?(?:a1)?$/.test(tags) || readDer(value.whole, 0).end < value.whole.length)
      throw new Error("x509: invalid NameConstraints extension");
    const [allow = [], deny = []] = [0xa0, 0xa1].map((tag) =>
      value.child(tag)?.children.map((subtree) => listOf(subtree)[0]!),
    );
    if (allow.length + deny.length === 0) throw new Error("x509: empty name constraints extension");
    const [permitted, excluded] = [constraintsOf(allow), constraintsOf(deny)];
    const hasOtherKinds = countOf(permitted) + countOf(excluded) < allow.length + deny.length;
    return { nameConstraints: { permitted, excluded }, ...unhandledIf(isCritical && hasOtherKinds) };
  },
  // CRL distribution points may be critical, although nobody fetches them.
  [oid("2.5.29.31")](value) {
    for (const [name] of listOf(value).map(listOf))
      if (name?.tag === 0xa0) void name.children[0]!.expect(0xa0).children;
    return {};
  },
  [oid("2.5.29.32")](value) {
    const policies = listOf(value).map((policy) => policyOf(listOf(policy)[0]!));
    if (new Set(policies).size < policies.length) throw new Error("x509: invalid certificate policies");
    return { policies };
  },
  [oid("2.5.29.33")]: (value) => ({
    policyMappings: listOf(value)
      .map(listOf)
      .map(([issuer, subject]) => [policyOf(issuer!), policyOf(subject!)]),
  }),
  [oid("2.5.29.35")]: nonCritical("authority key identifier", (value) => {
    const id = value.expect(derTag.sequence).child(0x80);
    return id === undefined ? {} : { authorityKeyId: id.content.toString("hex") };
  }),
  [oid("2.5.29.36")](value) {
    const [explicit, mapping] = [value.expect(derTag.sequence).child(0x80), value.child(0x81)];
    return {
      ...(explicit && { requireExplicitPolicy: explicit.count }),
      ...(mapping && { inhibitPolicyMapping: mapping.count }),
    };
  },
  [oid("2.5.29.37")]: (value) => ({ extendedKeyUsages: listOf(value).map((usage) => oidOf(usage)) }),
  [oid("2.5.29.54")]: (value) => ({ inhibitAnyPolicy: value.expect(derTag.integer).count }),
  [oid("1.3.6.1.5.5.7.1.1")]: nonCritical("authority info access", (value) => {
    for (const [method] of listOf(value).map(listOf)) oidOf(method!);
    return {};
  }),
  // The comment is only searched for a known text, so its encoding does not matter.
  [oid("2.16.840.1.113730.1.13")]: (value, isCritical) => ({
    comment: value.whole.toString("latin1"),
    ...unhandledIf(isCritical),
  }),
};

function parseExtensions(list: readonly Element[]): Extensions {
  const extensions: Extensions = { names: namesOf([], []) };
  const seen = new Set<Oid>();
  for (const { children } of list) {
    const id = oidOf(children[0]!);
    if (seen.has(id)) throw new Error("x509: certificate contains duplicate extension");
    seen.add(id);
    const isCritical = children.length === 3 && children[1]!.boolean;
    const value = new Element(children.at(-1)!.content);
    Object.assign(extensions, extensionParsers[id]?.(value, isCritical) ?? unhandledIf(isCritical));
  }
  return extensions;
}

function namesOf(list: readonly Element[], addressLengths: readonly number[]): Names {
  const ofTag = (tag: number): Buffer[] => list.filter((one) => one.tag === tag).map((one) => one.content);
  const texts = (tag: number): string[] =>
    ofTag(tag).map((bytes) => {
      if (bytes.some((byte) => byte > 0x7f)) throw new Error("x509: a name is not ASCII");
      return bytes.toString("latin1");
    });
  const addresses = ofTag(0x87);
  const invalid = addresses.find(({ length }) => !addressLengths.includes(length));
  if (invalid !== undefined) throw new Error(`x509: cannot parse IP address of length ${invalid.length}`);
  return { emails: texts(0x81), dns: texts(0x82), uris: texts(0x86), addresses };
}

function constraintsOf(list: readonly Element[]): Names {
  const names = namesOf(list, [8, 32]);
  const isEmailConstraint = (text: string) =>
    text.includes("@") ? isEmailAddress(text) : isDomainConstraint(text);
  requireAll(names.dns, isDomainConstraint, "failed to parse dnsName constraint");
  requireAll(names.emails, isEmailConstraint, "failed to parse rfc822Name constraint");
  requireAll(
    names.uris,
    (text) => isDomainConstraint(text) && isIP(text) === 0,
    "failed to parse URI constraint",
  );
  if (!names.addresses.every(hasPrefixMask)) throw new Error("x509: IP constraint contained invalid mask");
  return names;
}

function requireAll(texts: readonly string[], isValid: (text: string) => boolean, problem: string): void {
  const invalid = texts.find((text) => !isValid(text));
  if (invalid !== undefined) throw new Error(`x509: ${problem} ${JSON.stringify(invalid.slice(0, 200))}`);
}

function countOf({ dns, emails, uris, addresses }: Names): number {
  return dns.length + emails.length + uris.length + addresses.length;
}
