/** A tokenizer for syntax highlighting of pretty-printed JSON and YAML. */

export interface Token {
  readonly text: string;
  readonly kind?: "name" | "string" | "literal";
}

const line = /^( *(?:- )*)(?:("(?:[^"\\]|\\.)*"|[^\s"#:{[][^:]*)(:(?: |$)))?(.*)$/s;

/** Splits text into tokens. Concatenating them gives the original text. */
export function tokensOf(text: string): Token[] {
  return text.split(/(\n)/).flatMap((one): Token[] => {
    if (one.length < 2 || one.length > 500) return [{ text: one }];
    const [, indent = "", name = "", colon = "", value = ""] = line.exec(one)!;
    const kind = /^(?:-?\d+(?:\.\d+)?|true|false|null),?$/.test(value)
      ? "literal"
      : /^["']/.test(value)
        ? "string"
        : undefined;
    const tokens: Token[] = [
      { text: indent },
      { text: name, kind: "name" },
      { text: colon },
      kind === undefined ? { text: value } : { text: value, kind },
    ];
    return tokens.filter((token) => token.text !== "");
  });
}
