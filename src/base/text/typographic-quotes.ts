/** Whether a word processor has replaced the quotes around a value. Parsers would keep them as part of it. */
export function hasTypographicQuotes(text: string): boolean {
  return /^[“”„‟«»‘’‚‹›].*[“”„‟«»‘’‚‹›]$/su.test(text);
}
