/**
 * Joins an error and the advice that follows it, skipping absent parts. Errors with etcd's wording have no final
 * period, so one is added where another sentence follows.
 */
export function joinSentences(...parts: readonly (string | undefined)[]): string {
  const sentences = parts.filter((part): part is string => Boolean(part));
  return sentences
    .map((text, index) => (index === sentences.length - 1 || /[.?!]$/.test(text) ? text : `${text}.`))
    .join(" ");
}
