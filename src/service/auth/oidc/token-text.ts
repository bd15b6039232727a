/** What can be told about a token before it is verified. */

/** Far more than providers issue: proxies commonly limit a header to 8 KiB. */
export const tokenCharactersMax = 16 * 1024;

export type Claims = Readonly<Record<string, unknown>>;

/** The header (0) or the claims (1) of a JWT, unverified. Undefined if that part is not a JSON object. */
export function partOf(token: string, index: 0 | 1): Claims | undefined {
  const parts = token.split(".", 4);
  if (parts.length !== 3) return undefined;
  try {
    const json: unknown = JSON.parse(Buffer.from(parts[index]!, "base64url").toString());
    return typeof json === "object" && json !== null ? (json as Claims) : undefined;
  } catch {
    return undefined;
  }
}

/** The tokens of the Authenticate RPC name no issuer, and simple tokens are short. */
export function isProviderToken(token: string): boolean {
  if (token.length < 40) return false;
  return token.length > tokenCharactersMax || partOf(token, 1)?.["iss"] !== undefined;
}

/** Why a token or a sign-in is not accepted. The message is one of a fixed set; `details` may quote claims. */
export class Rejection extends Error {
  override readonly name = "Rejection";

  constructor(
    reason: string,
    readonly details: Readonly<Record<string, unknown>> = {},
  ) {
    super(reason);
  }
}
