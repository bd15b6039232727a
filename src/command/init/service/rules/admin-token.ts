/**
 * Decides when the copy of the admin token is updated or disabled, in three stages. `copy-updates.ts` explains the terms.
 *
 * A revoked token must stop working. So where another copy would stay as it is after a refusal, this one is replaced with a
 * comment until the original is usable again. An earlier deletion of the original does not prevent that recovery.
 */
import { attempt } from "../../../../base/attempt";
import { tokenOf } from "../../../../transport/http/access/admin-access";
import { bothEdited, type CopyVerdict, keep, take, untrustedOriginal } from "./copy-updates";

export const tokenVariable = "KEELSON_ADMIN_TOKEN_FILE";

/** Throws if the content is not a valid token. */
const isCommentedOut = (content: Uint8Array): boolean => tokenOf(content).startsWith("#");

export interface TokenFile {
  readonly mode: number;
  readonly content: Uint8Array;
}

/** Stage 1 throws if the original is revoked or invalid, which counts as a refusal. */
export function requireNotRevoked(original: TokenFile | undefined): asserts original is TokenFile {
  if (original === undefined) throw new Error("the original is missing");
  // Root can read a file without any read permission, so the mode must be checked.
  const isReadable = (original.mode & 0o444) !== 0;
  if (!isReadable || isCommentedOut(original.content))
    throw new Error("the original file has no read permission, or its token is commented out");
}

export interface TokenFacts {
  readonly isOriginalChanged: boolean;
  readonly isCopyEdited: boolean;
  /** Whether the original or its attributes were written after the copy was. */
  readonly isOriginalNewer: boolean;
  /** Whether both files have the same text, apart from the whitespace around it. */
  readonly isSameToken: boolean;
  readonly isTrusted: boolean;
}

/** Stage 2 compares a usable original with its copy. The first rule that applies decides. */
export function decideTokenUpdate(facts: TokenFacts): CopyVerdict {
  // An operator who writes the old token to the original again may mean to revoke the token in the edited copy.
  const isReverted = facts.isCopyEdited && facts.isOriginalNewer;
  if (!facts.isOriginalChanged && !isReverted) return keep;
  // The same token grants no new access, whoever has written it.
  if (facts.isSameToken) return take;
  if (facts.isCopyEdited) return bothEdited;
  return facts.isTrusted ? take : untrustedOriginal;
}

/**
 * The placeholder is a comment, because a member does not start with an empty token file. A placeholder counts as an
 * edit of the copy only if it replaces an edited copy. The random ID keeps it from matching the recorded checksum of
 * an earlier placeholder.
 */
export const placeholderOf = (randomId: string): string => `#disabled-${randomId}\n`;
const isPlaceholder = (content: Buffer): boolean => /^#disabled-\S+\n$/.test(String(content));

/** Stage 3 applies unless the original is taken. It decides whether the copy, which may be missing, becomes a placeholder. */
export function mustDisableCopy(verdict: "keep" | "refuse", copy: Buffer | undefined): boolean {
  if (copy === undefined) return true;
  if (isPlaceholder(copy)) return false;
  // The operator can also revoke the token in the copy.
  const hasUsableToken = attempt(() => !isCommentedOut(copy)) ?? false;
  return verdict === "refuse" || !hasUsableToken;
}
