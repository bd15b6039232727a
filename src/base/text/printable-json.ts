/** JSON for logs and terminals. It parses to the same value as ordinary JSON. */

/** Control characters that JSON allows unescaped, line separators, and characters that change the text direction. */
const unsafe = /[\x7f-\x9f\u2028\u2029\p{Bidi_Control}]/gu;

/** Escapes the characters in JSON text that a terminal would interpret. */
export function printable(json: string): string {
  return json.replace(unsafe, (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

export function printableJson(value: unknown): string {
  return printable(JSON.stringify(value));
}
