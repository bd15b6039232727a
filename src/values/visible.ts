/** Replaces invisible characters with visible codes, fast enough for large values. Also formats keys as one line. */
import { utf8Text } from "../base/bytes";
import { codePointOf, type Piece, piecesOf } from "../base/text/format";

/** Matches control and invisible characters, except space, line feed and tab. */
const unseen = /(?![ \n\t])[\p{Cc}\p{Cf}\p{Z}\p{Co}\p{Cn}\p{Default_Ignorable_Code_Point}]/gu;

/** At most this many bytes of a non-UTF-8 value are shown. Such values are converted byte by byte, which is slow. */
const namedBytesMax = 8 * 1024;
/** Text is cut after this many pieces, because each code becomes an HTML element. */
const piecesMax = 16 * 1024;

/**
 * Splits the start of a value into pieces: readable text, and codes for invisible characters. The returned `bytes` says
 * how much of the value the pieces cover.
 */
export function visible(
  value: Uint8Array,
  bytesMax: number,
): { readonly pieces: readonly Piece[]; readonly bytes: number } {
  let bytes = Math.min(value.length, bytesMax);
  // Does not cut within a UTF-8 character.
  while (bytes < value.length && bytes > 0 && (value[bytes]! & 0xc0) === 0x80) bytes--;
  const text = utf8Text(value.subarray(0, bytes));
  if (text === undefined) {
    bytes = Math.min(bytes, namedBytesMax);
    return { pieces: piecesOf(value.subarray(0, bytes), true), bytes };
  }
  const pieces: Piece[] = [];
  let at = 0;
  for (const found of text.matchAll(unseen)) {
    if (pieces.length >= piecesMax) return { pieces, bytes: Buffer.byteLength(text.slice(0, at)) };
    if (found.index > at) pieces.push({ text: text.slice(at, found.index), named: false });
    const name = codePointOf(found[0]);
    pieces.push({ text: name, named: true });
    at = found.index + found[0].length;
  }
  if (at < text.length) pieces.push({ text: text.slice(at), named: false });
  return { pieces, bytes };
}

/**
 * Like `piecesOf`, but also shows a leading or trailing space of a key as a code point, since it would be invisible.
 */
export function piecesWithEdges(bytes: Uint8Array, { start = true, end = true } = {}): Piece[] {
  const space = { text: codePointOf(" "), named: true };
  const before = start && bytes[0] === 0x20 ? [space] : [];
  const after = end && bytes.length > before.length && bytes.at(-1) === 0x20 ? [space] : [];
  return [...before, ...piecesOf(bytes.subarray(before.length, bytes.length - after.length)), ...after];
}

/** Formats bytes as one line for titles and sentences. Invisible characters appear as codes, such as ⟨U+202E⟩. */
export function plainLine(bytes: Uint8Array, bytesMax = 200): string {
  const text = piecesWithEdges(bytes.subarray(0, bytesMax), { end: bytes.length <= bytesMax })
    .map((piece) => (piece.named ? `⟨${piece.text}⟩` : piece.text))
    .join("");
  return bytes.length > bytesMax ? `${text}…` : text;
}

/** Decodes bytes for a text input. Undefined if they have invisible characters or are not valid UTF-8. */
export function fieldText(bytes: Uint8Array): string | undefined {
  const pieces = piecesOf(bytes);
  return pieces.some(({ named }) => named) ? undefined : pieces.map(({ text }) => text).join("");
}
