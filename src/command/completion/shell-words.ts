/** Splits and quotes words by bash's rules. Bash passes the raw command line, and inserts completions unquoted. */

/** The words of a line up to the cursor, the last one maybe empty, and the quote that is still open. */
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

/** Escapes all shell metacharacters, because keys are untrusted input. */
export function quoted(text: string, openQuote: string): string {
  if (openQuote === "'") return text.replaceAll("'", String.raw`'\''`);
  if (openQuote === '"') return text.replace(/[$`"\\]/g, "\\$&").replaceAll("!", String.raw`"\!"`);
  return text.replace(/[^\w./:=,@%+\u0080-\uffff-]/g, "\\$&");
}

/** Fills in exported variables and the home directory, as in `--cacert ~/ca.crt`. Runs nothing. */
export function expanded(word: string, environment: Readonly<Record<string, string | undefined>>): string {
  return word.replace(
    /^~(?=\/)|\$\{(\w+)\}|\$(\w+)/g,
    (whole, braced?: string, bare?: string) => environment[braced ?? bare ?? "HOME"] ?? whole,
  );
}
