/** Detects a key prefix that was typed like a glob pattern or a variable. It is valid, but probably matches nothing. */

export function wildcardWarning(prefix: string): string | undefined {
  if (/\$\{\w+\}/.test(prefix))
    return "Variables are not expanded, so the prefix is matched literally. Replace the variable with its value.";
  return prefix.endsWith("*")
    ? 'Prefixes are matched literally, so the trailing "*" is not a wildcard. Omit it to match all keys under the prefix.'
    : undefined;
}
