/**
 * Splits and quotes words by bash's rules. Tab completion needs this, because bash hands over the command line unsplit,
 * and does not quote the suggestions that it inserts.
 */

/**
 * Splits `line`, the command line up to the cursor, into words. The last word may be empty. `openQuote` is the quote
 * character that is not closed yet, or "".
 */
export function splitLine(line: string): { readonly words: string[]; readonly openQuote: string } {
  const words = [""];
  let openQuote = "";
  let isInWord = false;
  for (let at = 0; at < line.length; at++) {
    const character = line[at]!;
    const separates = openQuote === "" && /\s/.test(character);
    const escapes =
      character === "\\" && (openQuote === "" || (openQuote === '"' && /[$`"\\]/.test(line[at + 1] ?? "")));
    if (separates) {
      if (isInWord) words.push("");
    } else if (character === openQuote) openQuote = "";
    else if (openQuote === "" && /['"]/.test(character)) openQuote = character;
    else words[words.length - 1] += escapes ? (line[++at] ?? "") : character;
    isInWord = !separates;
  }
  return { words, openQuote };
}

/** Escapes all shell metacharacters in a suggestion. It may be a key from the store, which is untrusted input. */
export function quoted(text: string, openQuote: string): string {
  if (openQuote === "'") return text.replaceAll("'", String.raw`'\''`);
  if (openQuote === '"') return text.replace(/[$`"\\]/g, "\\$&").replaceAll("!", String.raw`"\!"`);
  return text.replace(/[^\w./:=,@%+\u0080-\uffff-]/g, "\\$&");
}

/** Expands environment variables and `~`, as in `--cacert ~/ca.crt`. Never executes a command. */
export function expanded(word: string, environment: Readonly<Record<string, string | undefined>>): string {
  return word.replace(
    /^~(?=\/)|\$\{(\w+)\}|\$(\w+)/g,
    (whole, braced?: string, bare?: string) => environment[braced ?? bare ?? "HOME"] ?? whole,
  );
}
