/**
 * Text for callers without a login. Masking cannot be complete, so they get only sentences from this source code: nothing
 * from another program, a destination or the configuration. `src/api/README.md` lists where the type is required.
 */

declare const isPublic: unique symbol;
export type PublicText = string & { readonly [isPublic]: true };

/** As the type of a parameter, accepts only string literals. */
export type Literal<Text extends string> = Record<never, never> extends Record<Text, true> ? never : Text;

/** A template tag. Interpolating an ordinary string does not compile. */
export function publicText(
  literals: TemplateStringsArray,
  ...values: readonly (PublicText | number)[]
): PublicText {
  return String.raw({ raw: literals }, ...values) as PublicText;
}

/** A stable label that does not reveal `text`: the first 8 hex digits of its SHA-256. */
export function opaqueLabelOf(text: string): PublicText {
  // Every command loads this module, and importing `node:crypto` would slow down its start.
  return Bun.SHA256.hash(text, "hex").slice(0, 8) as PublicText;
}

/** An error whose message anybody may read. */
export class PublicError extends Error {
  declare readonly message: PublicText;

  // oxlint-disable-next-line no-useless-constructor -- It narrows the type of the message.
  constructor(message: PublicText, options?: ErrorOptions) {
    super(message, options);
  }
}
