/** Splits SQL text into statements. Given several, SQLite would prepare the first and silently ignore the rest. */

const tokens = /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*.*?(?:\*\/|$)|[^'"`[;/-]+|./gs;

/** `complete` has the statements that end with ";". `rest` is the text after the last ";". Comments are dropped. */
export function statementsOf(text: string): { readonly complete: string[]; readonly rest: string } {
  const parts = [""];
  for (const [token] of text.matchAll(tokens)) {
    if (token === ";") parts.push("");
    else parts[parts.length - 1] += /^(?:--|\/\*)/.test(token) ? " " : token;
  }
  const rest = parts.pop()!.trim();
  return { complete: parts.map((part) => part.trim()).filter((part) => part !== ""), rest };
}
