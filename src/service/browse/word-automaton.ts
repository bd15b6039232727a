/**
 * Finds where words occur in a text, in one pass. A regular expression for each word would take the length of the
 * text times the length of all words in the worst case, which is seconds for a large value.
 */

/** A word as a list of letters. Each letter lists its accepted spellings, as binary strings. */
export type SpelledWord = readonly (readonly string[])[];

/** A position within a word. */
interface Position {
  readonly id: number;
  readonly edges: { readonly byte: number; readonly to: Position }[];
  /** The index of the word that ends here. */
  word?: number;
}

/** All positions that the text read so far can be at. */
interface State {
  readonly positions: readonly Position[];
  /** The indexes of the words that end here. */
  readonly words: readonly number[];
}

/** The offsets of a word in a text. `end` is exclusive. */
export interface WordMatch {
  readonly start: number;
  readonly end: number;
}

export class WordAutomaton {
  readonly #words: readonly SpelledWord[];
  readonly #starts: readonly Position[];
  readonly #states: State[] = [];
  readonly #entries = new Map<string, number>();
  /**
   * A row of 256 entries for each state, one for each byte. An entry is the offset of the next state's row, negated if a
   * word ends in that state, or -1 until it is first needed. So most bytes of a text cost one lookup and one comparison.
   */
  #table = new Int32Array(256).fill(-1);
  /** For each state, the number of the last search that recorded its words. */
  readonly #recorded: number[] = [];
  #positions = 0;
  #searches = 0;

  constructor(words: readonly SpelledWord[]) {
    this.#words = words;
    this.#starts = words.map((letters, word) => {
      const start = this.#position();
      letters.reduce((from, spellings) => this.#addLetter(from, spellings), start).word = word;
      return start;
    });
    this.#entryOf([]);
  }

  /** For each word, the offset at which its first match in a binary string ends, or 0 if it has none. */
  endsIn(text: string): number[] {
    const search = ++this.#searches;
    const ends = this.#words.map(() => 0);
    let missing = ends.length;
    let table = this.#table;
    let row = 0;
    for (let at = 0; at < text.length; at++) {
      const slot = row | text.charCodeAt(at);
      row = table[slot]! | 0;
      if (row >= 0) continue;
      if (row === -1) {
        row = this.#computeEntry(slot) | 0;
        table = this.#table;
      }
      if (row < 0) row = -row | 0;
      if (this.#recorded[row >> 8] === search) continue;
      this.#recorded[row >> 8] = search;
      for (const word of this.#states[row >> 8]!.words) {
        if (ends[word] !== 0) continue;
        ends[word] = at + 1;
        missing--;
      }
      if (missing === 0) break;
    }
    return ends;
  }

  /** The first match of each word that occurs in a binary string. */
  matchesIn(text: string): WordMatch[] {
    // The spellings of a letter may differ in length.
    const letterStart = (end: number, spellings: readonly string[]): number =>
      end - spellings.find((spelling) => text.endsWith(spelling, end))!.length;
    return this.endsIn(text).flatMap((end, word) =>
      end === 0 ? [] : [{ start: this.#words[word]!.reduceRight(letterStart, end), end }],
    );
  }

  #position(): Position {
    return { id: this.#positions++, edges: [] };
  }

  #addLetter(from: Position, spellings: readonly string[]): Position {
    const end = this.#position();
    for (const spelling of spellings) {
      for (let at = 0, position = from; at < spelling.length; at++) {
        const to = at === spelling.length - 1 ? end : this.#position();
        position.edges.push({ byte: spelling.charCodeAt(at), to });
        position = to;
      }
    }
    return end;
  }

  #computeEntry(slot: number): number {
    const byte = slot & 0xff;
    const reached = new Set<Position>();
    for (const some of [this.#starts, this.#states[slot >> 8]!.positions])
      for (const { edges } of some) for (const edge of edges) if (edge.byte === byte) reached.add(edge.to);
    const entry = this.#entryOf([...reached].sort((a, b) => a.id - b.id));
    this.#table[slot] = entry;
    return entry;
  }

  /** Adds the state if it is new, which may replace the table with a larger one. */
  #entryOf(positions: readonly Position[]): number {
    return this.#entries.getOrInsertComputed(positions.map(({ id }) => id).join(), () => {
      const row = this.#states.length << 8;
      const words = positions.map(({ word }) => word).filter((word) => word !== undefined);
      this.#states.push({ positions, words });
      this.#recorded.push(0);
      if (row === this.#table.length) {
        const larger = new Int32Array(2 * row).fill(-1);
        larger.set(this.#table);
        this.#table = larger;
      }
      return words.length > 0 ? -row : row;
    });
  }
}
