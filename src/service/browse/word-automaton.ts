/**
 * Finds out which words occur in a text, in one pass. A regular expression for each word would take the length of the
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

/** All positions that the text read so far can be at. Its successors are computed when they are first needed. */
interface State {
  readonly positions: readonly Position[];
  readonly next: (State | undefined)[];
  /** The number of the last search that passed this state. */
  search: number;
}

export class WordAutomaton {
  readonly #starts: readonly Position[];
  readonly #states = new Map<string, State>();
  #positions = 0;
  #searches = 0;

  constructor(words: readonly SpelledWord[]) {
    this.#starts = words.map((letters, word) => {
      const start = this.#position();
      letters.reduce((from, spellings) => this.#addLetter(from, spellings), start).word = word;
      return start;
    });
  }

  /** The indexes of the words that occur in a binary string. */
  wordsIn(text: string): Set<number> {
    const search = ++this.#searches;
    const found = new Set<number>();
    let state = this.#stateOf([]);
    for (let at = 0; at < text.length; at++) {
      const byte = text.charCodeAt(at);
      state = state.next[byte] ??= this.#successor(state, byte);
      if (state.search === search) continue;
      state.search = search;
      for (const { word } of state.positions) if (word !== undefined) found.add(word);
    }
    return found;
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

  #successor({ positions }: State, byte: number): State {
    const reached = new Set<Position>();
    for (const some of [this.#starts, positions])
      for (const { edges } of some) for (const edge of edges) if (edge.byte === byte) reached.add(edge.to);
    return this.#stateOf([...reached].sort((a, b) => a.id - b.id));
  }

  #stateOf(positions: readonly Position[]): State {
    const name = positions.map(({ id }) => id).join();
    let state = this.#states.get(name);
    if (state === undefined)
      this.#states.set(name, (state = { positions, next: Array.from({ length: 256 }), search: 0 }));
    return state;
  }
}
