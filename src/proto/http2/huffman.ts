/**
 * The Huffman code of HPACK (RFC 7541, appendix B). It is a canonical Huffman code: the bit patterns can be computed
 * from the code lengths. So only the lengths are stored here.
 */

/**
 * For each byte from 0 to 255, the length of its code in bits, as one digit
 * in base 36. The end-of-string symbol has 30 bits.
 */
const lengths =
  "dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6ca" +
  "d67777777777777777777777878djde6f56565666577666567655677777fbeds" +
  "kmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmolmnnllmlnmnnkmmmnmmn" +
  "qqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrq";
const endOfString = 256;

/**
 * The Huffman tree as an array. Each node has two slots, for the bits 0 and 1. A positive value is the index of a child
 * node. A negative value is a leaf, stored as `-1 - symbol`.
 */
let tree: readonly number[] = [];

function buildTree(): number[] {
  const symbols = Array.from({ length: 257 }, (_, symbol) => ({
    symbol,
    bits: symbol === endOfString ? 30 : Number.parseInt(lengths[symbol]!, 36),
  }));
  symbols.sort((a, b) => a.bits - b.bits || a.symbol - b.symbol);
  const nodes = [0, 0];
  let code = 0;
  let previousBits = 0;
  for (const { symbol, bits } of symbols) {
    code *= 2 ** (bits - previousBits);
    previousBits = bits;
    let node = 0;
    for (let bit = bits - 1; bit >= 0; bit--) {
      const slot = node + (Math.floor(code / 2 ** bit) % 2);
      if (bit === 0) nodes[slot] = -1 - symbol;
      else {
        if (nodes[slot] === 0) {
          nodes[slot] = nodes.length;
          nodes.push(0, 0);
        }
        node = nodes[slot]!;
      }
    }
    code++;
  }
  return nodes;
}

/**
 * A lookup table that decodes four bits per step. For each inner tree node and each 4-bit value, it holds the next node
 * and the symbol completed on the way, if any. Codes have at least five bits, so a step completes at most one symbol.
 * Entries are computed lazily, because filling the table would take a tenth of a short command's run time. 0 means not
 * computed yet; an entry whose real value is 0 is simply computed each time.
 */
let steps: Int32Array | undefined;
/**
 * The tree nodes at which a valid string may end. A string ends with up to seven bits of padding, all set to 1. So
 * these nodes are reached from the root by following the bit 1 up to seven times.
 */
const mayEnd = new Set<number>();

const noSymbol = 0x1ff;
/** Marks entries of `steps` that decode the end-of-string symbol, which is invalid inside a string. */
const broken = -1;

function computeStep(index: number): number {
  let at = (index >> 4) * 2;
  let symbol = noSymbol;
  for (let bit = 3; bit >= 0; bit--) {
    const next = tree[at + ((index >> bit) & 1)]!;
    if (next < 0) symbol = -1 - next;
    at = Math.max(next, 0);
  }
  return symbol === endOfString ? broken : (at << 8) | symbol;
}

function prepareSteps(): Int32Array {
  tree = buildTree();
  for (let node = 0, bits = 0; bits < 8; bits++) {
    mayEnd.add(node);
    node = tree[node + 1]!;
  }
  return new Int32Array((tree.length / 2) * 16);
}

let scratch = Buffer.alloc(1024);

/**
 * Decodes a Huffman-coded string. Each character of the result stands for
 * one byte. Throws an Error when the code is invalid.
 */
export function decodeHuffman(bytes: Uint8Array, start: number, end: number): string {
  steps ??= prepareSteps();
  // The shortest code has five bits.
  const longest = Math.ceil(((end - start) * 8) / 5);
  if (scratch.length < longest) scratch = Buffer.alloc(2 * longest);
  let length = 0;
  let node = 0;
  for (let i = start; i < end; i++) {
    const byte = bytes[i]!;
    const highAt = node * 8 + (byte >> 4);
    const high: number = (steps[highAt] ||= computeStep(highAt));
    if (high === broken) throw new Error("HPACK: end-of-string symbol inside a string");
    if ((high & noSymbol) !== noSymbol) scratch[length++] = high;
    const lowAt = (high >> 9) * 16 + (byte & 15);
    const low: number = (steps[lowAt] ||= computeStep(lowAt));
    if (low === broken) throw new Error("HPACK: end-of-string symbol inside a string");
    if ((low & noSymbol) !== noSymbol) scratch[length++] = low;
    node = (low >> 9) * 2;
  }
  if (!mayEnd.has(node)) throw new Error("HPACK: a string ends inside a symbol");
  return scratch.toString("latin1", 0, length);
}
