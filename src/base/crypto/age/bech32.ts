/** Bech32 (BIP 173), the text form of age keys. Both functions work in lower case. */

const alphabet = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const generator = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];
const checksumWords = 6;

export function encodeBech32(prefix: string, bytes: Uint8Array): string {
  const bits = Array.from(bytes, (byte) => byte.toString(2).padStart(8, "0")).join("");
  const words = (bits.match(/.{1,5}/g) ?? []).map((word) => parseInt(word.padEnd(5, "0"), 2));
  const sum = checksumOf(prefix, words);
  for (let at = checksumWords - 1; at >= 0; at--) words.push((sum >>> (5 * at)) & 31);
  return `${prefix}1${words.map((word) => alphabet[word]).join("")}`;
}

/** Returns undefined unless the text has this prefix, valid padding and a valid checksum. */
export function decodeBech32(prefix: string, text: string): Uint8Array | undefined {
  const bits = Array.from(text.slice(prefix.length + 1, -checksumWords), (character) =>
    (alphabet.indexOf(character) & 31).toString(2).padStart(5, "0"),
  ).join("");
  const bytes = Uint8Array.from(bits.match(/.{8}/g) ?? [], (byte) => parseInt(byte, 2));
  return encodeBech32(prefix, bytes) === text ? bytes : undefined;
}

function checksumOf(prefix: string, words: readonly number[]): number {
  const codes = [...Buffer.from(prefix)];
  const expanded = [...codes.map((code) => code >>> 5), 0, ...codes.map((code) => code & 31)];
  let sum = 1;
  for (const word of [...expanded, ...words, ...new Uint8Array(checksumWords)]) {
    const top = sum >>> 25;
    sum = ((sum & 0x1ffffff) << 5) ^ word;
    for (const [bit, term] of generator.entries()) if ((top >>> bit) & 1) sum ^= term;
  }
  return sum ^ 1;
}
