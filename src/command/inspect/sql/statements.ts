/** Cuts SQL text into statements, because SQLite prepares only the first and ignores the rest in silence. */

const tokens = /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*.*?(?:\*\/|$)|[^'"`[;/-]+|./gs;

/** The statements that end with a semicolon, and what follows the last. Comments are dropped. */
export function statementsOf(text: string): { readonly complete: string[]; readonly rest: string } {
  const parts = [""];
  for (const [token] of text.matchAll(tokens)) {
    if (token === ";") parts.push("");
    else parts[parts.length - 1] += /^(?:--|\/\*)/.test(token) ? " " : token;
  }
  const rest = parts.pop()!.trim();
  return { complete: parts.map((part) => part.trim()).filter((part) => part !== ""), rest };
}
