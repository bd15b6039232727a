/**
 * Detects shell and template syntax in settings. Keelson does not expand such syntax, so the setting probably does not
 * have the value that its author intended.
 */
import { hasTypographicQuotes } from "../base/text/typographic-quotes";

const patterns = [
  [/^(["']).*\1$/s, "the quotes are part of the value; remove them"],
  [/(?:^|[,=])~(?:\/|$)/, "~ is not expanded; use an absolute path"],
  [/\$(?:[{(]|[A-Za-z_])|%[A-Z_]{3,}%/, "environment variables are not expanded; specify the value itself"],
  [/\{\{.*\}\}/, "the value contains an unrendered {{ }} template; specify the value itself"],
  [/\s#/, "the text after # is part of the value; move the comment to its own line"],
  [/^\s+\S|\S\s+$/, "the leading or trailing whitespace is part of the value; remove it"],
] as const;

/** Returns a hint with the likely mistake and its fix. The hint never contains the value, which may be a secret. */
export function literalTextHint(text: string): string | undefined {
  if (hasTypographicQuotes(text)) return "the typographic quotes are part of the value; remove them";
  return patterns.find(([pattern]) => pattern.test(text))?.[1];
}
