/** Integers in Go's syntax, which the flags of etcd and etcdctl use for counts and for sizes in bytes. */

const pattern = /^([+-]?)(0x(?:_?[\da-f])+|0b(?:_?[01])+|0o?(?:_?[0-7])+|[1-9](?:_?\d)*|0)$/i;

/** Parses 1000, 1_000, 0x10, 0b11 or the octal 010, with an optional sign. Returns undefined if `text` is invalid. */
export function parseGoInteger(text: string): bigint | undefined {
  const [, sign, digits] = pattern.exec(text) ?? [];
  if (digits === undefined) return undefined;
  const magnitude = BigInt(digits.replaceAll("_", "").replace(/^0(?=\d)/, "0o"));
  return sign === "-" ? -magnitude : magnitude;
}
