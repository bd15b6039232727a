/**
 * Why REST or the console has refused a login, and what helps. A problem document names the entry in `reason`, so that a
 * command can replace the advice for HTTP clients with its own flags.
 */

interface LoginAdvice {
  /** For HTTP clients. */
  readonly fix: string;
  /** For commands. Absent if `fix` suits them too. */
  readonly commandFix?: string;
}

export const loginRefusals = {
  "no-credentials": {
    fix: "Send a user name and password (curl -u USER), or a bearer token from /v3/auth/authenticate.",
    commandFix: "Log in with --user or --token-file.",
  },
  "wrong-password": {
    fix: "Send the user's current password (curl -u USER).",
    commandFix: "Pass --user with the current password.",
  },
  "no-password": {
    fix: "Log in with the user's client certificate, or through an identity provider.",
    commandFix:
      "Pass the user's certificate with --cert and --key, or an identity provider's token with --token-file.",
  },
  "passwords-suspended": {
    fix: "Use a client certificate. Passwords work again within an hour if the standby is following its source.",
    // The error's own text has the advice.
    commandFix: "",
  },
  throttled: { fix: "Check the password, and retry in a minute." },
  "unknown-certificate": {
    fix: "Use a certificate that names a user, create that user, or send a user name and password (curl -u USER).",
    commandFix: "Pass a certificate that names a user, create that user, or log in with --user.",
  },
  "revoked-certificate": { fix: 'Issue a new certificate with "keelson credentials --client".' },
  "invalid-token": {
    fix: "Get a new token from /v3/auth/authenticate, or send the current admin token.",
    commandFix:
      "Put the current admin token or an identity provider's token into --token-file, or use --user instead.",
  },
  "provider-token": { fix: "If the token has expired, get a new one from the identity provider." },
  "admin-token": {
    fix: "Send the header Authorization: Bearer <admin token>. Passwords do not work while authentication is disabled.",
    commandFix:
      "Pass the member's admin token with --token-file. --user does not work while authentication is disabled.",
  },
} as const satisfies Record<string, LoginAdvice>;

export type LoginRefusal = keyof typeof loginRefusals;

/** Undefined if `reason` is absent, or comes from a newer release. */
export function commandFixOf(reason: unknown): string | undefined {
  if (typeof reason !== "string" || !Object.hasOwn(loginRefusals, reason)) return undefined;
  const { fix, commandFix = fix }: LoginAdvice = loginRefusals[reason as LoginRefusal];
  return commandFix;
}
