/** What the source's certificate revocations will mean on the target. The preview reports it. */
import { droppedRevocationsWarning } from "../state/auth/restored-access";

/** The credential generation of each user name that was ever revoked or deleted. */
export type Generations = ReadonlyMap<string, number>;

/**
 * `target` is undefined if the revocations are not copied. Otherwise the higher generation of each user applies, which
 * also rejects the certificates that the target has issued with its own, lower one. The list is never shortened, because
 * each name may be a client that would fail at the cut-over.
 */
export function revocationsReport(source: Generations, target: Generations | undefined): string | undefined {
  if (target === undefined) return droppedRevocationsWarning(source, "are");
  const raised = [...source].filter(([user, generation]) => generation > (target.get(user) ?? 0));
  if (raised.length === 0) return undefined;
  const users = raised.map(([user]) => JSON.stringify(user)).sort();
  return (
    `the source has revoked or deleted ${users.join(", ")} in the past, so certificates that the target has issued for ` +
    `${users.length === 1 ? "this user" : "these users"} will be rejected as revoked; issue them with keelson ` +
    "credentials after the users are copied, and before the cut-over"
  );
}
