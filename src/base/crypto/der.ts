/** Reads and writes DER, the encoding of certificates, keys and revocation lists (X.690). */

/** One DER element. Its content is at the byte offsets [start, end) of the input. */
export interface DerElement {
  readonly tag: number;
  /** The byte offset of the tag. */
  readonly at: number;
  readonly start: number;
  readonly end: number;
}

export const derTag = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  objectId: 0x06,
  utf8String: 0x0c,
  numericString: 0x12,
  printableString: 0x13,
  teletexString: 0x14,
  ia5String: 0x16,
  utcTime: 0x17,
  generalizedTime: 0x18,
  bmpString: 0x1e,
  sequence: 0x30,
  set: 0x31,
} as const;

/** Reads the element at byte offset `at`. Throws if the element extends past the end of `bytes`. */
export function readDer(bytes: Uint8Array, at: number): DerElement {
  const first = bytes[at + 1] ?? 0;
  let start = at + 2;
  let length = first;
  if (first >= 0x80) {
    length = 0;
    for (let left = first & 0x7f; left > 0; left--) length = length * 256 + (bytes[start++] ?? 0);
  }
  const end = start + length;
  // 0x80 is BER's indefinite length, which DER forbids. Above 0x84, the length would have more than four bytes.
  if (first === 0x80 || first > 0x84 || end > bytes.length) throw new Error("is truncated or not valid DER");
  return { tag: bytes[at]!, at, start, end };
}

/** Reads the child elements of `parent`. */
export function derChildren(bytes: Uint8Array, parent: DerElement): DerElement[] {
  const children: DerElement[] = [];
  for (let at = parent.start; at < parent.end; at = children.at(-1)!.end) children.push(readDer(bytes, at));
  return children;
}

/** Encodes an element whose content is the given parts. */
export function der(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  if (content.length < 0x80) return Buffer.concat([Buffer.of(tag, content.length), content]);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(content.length);
  const digits = length.subarray(length.findIndex((byte) => byte > 0));
  return Buffer.concat([Buffer.of(tag, 0x80 | digits.length), digits, content]);
}

/** Encodes an object identifier such as "2.5.4.3". */
export function objectId(dotted: string): Buffer {
  const [first = 0, second = 0, ...others] = dotted.split(".").map(Number);
  const bytes = others.flatMap((arc) => {
    const digits = [arc & 0x7f];
    for (let left = arc >> 7; left > 0; left >>= 7) digits.unshift(0x80 | (left & 0x7f));
    return digits;
  });
  return der(derTag.objectId, Buffer.of(first * 40 + second, ...bytes));
}
