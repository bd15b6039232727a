/** A migration discards acknowledged changes only if the user passes `--discard` with a hash of those changes. */

export interface Loss {
  readonly text: string;
  /** The value of `--discard` that confirms it. */
  readonly code: string;
}

/** `state` must change with every further write that would be lost, so that a code in a script confirms nothing later. */
export function lossOf(text: string, ...state: readonly unknown[]): Loss {
  return { text, code: Bun.SHA256.hash([text, ...state].join(), "hex").slice(0, 12) };
}

export function refusalOf(loss: Loss | undefined, codes: readonly string[] = []): string | undefined {
  if (loss === undefined || codes.includes(loss.code)) return undefined;
  return `${loss.text}. To discard these changes, add --discard ${loss.code}`;
}
