/** Leases in the command history. A replayed grant returns a new lease ID, which later steps must use. */
import { hex16 } from "../base/ids";

/** A script line that runs `grant` and stores the new lease ID in a variable named after the original ID. */
export function grantStep(grant: { readonly text: string }, id: bigint): string {
  return `lease_${hex16(id)}=$(${grant.text} | cut -d ' ' -f 2)`;
}

const grants = /^lease_([\da-f]{16})=/gm;
const shellParts = /\\[^]|\$'(?:\\[^]|[^'\\])*'|'[^']*'|[^'\\$]+/g;
/** Matches lease IDs in commands. An ID inside a key or value is user data and must not be replaced. */
const uses = /(--lease=|lease revoke |"lease":"|^'lease\(.*\) \S+ ")([\da-f]{1,16})\b/gi;

/**
 * Returns a function to call on each command of a script, in order. The function replaces the ID of each lease that
 * the script has granted with the variable that holds the new ID.
 */
export function leaseRenamer(): (command: string) => string {
  const granted = new Set<string>();
  return (command) => {
    for (const [, id] of command.matchAll(grants)) granted.add(id!);
    return command.replace(shellParts, (part) => {
      const quote = /^\$?'/.exec(part)?.[0];
      return part.replace(uses, (whole, before: string, typed: string) => {
        const id = typed.toLowerCase().padStart(16, "0");
        if (!granted.has(id)) return whole;
        return quote === undefined ? `${before}"$lease_${id}"` : `${before}'"$lease_${id}"${quote}`;
      });
    });
  };
}
