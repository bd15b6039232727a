/** Finds the member that a user means by a name or an id. */
import type { MemberId } from "../ids";

/** Parses `text` as a member id of up to 16 hexadecimal digits. Returns undefined if it is not one. */
export function idIn(text: string): MemberId | undefined {
  return /^[0-9a-f]{1,16}$/i.test(text) ? BigInt(`0x${text}`) : undefined;
}

/**
 * An id takes precedence over a name, so that every member can be addressed. Names need not be unique, so the result
 * may have several members. A member that has not started has no name.
 */
export function membersCalled<Member extends { readonly ID: MemberId; readonly name: string }>(
  members: readonly Member[],
  text: string,
): Member[] {
  const id = idIn(text);
  const byId = members.filter(({ ID }) => ID === id);
  return byId.length > 0 || text === "" ? byId : members.filter(({ name }) => name === text);
}
