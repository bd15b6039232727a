/** Decides the name of a managed member, and whether a setting that names a member means this one. */
import { isLoopbackHost } from "../../base/net/loopback";
import type { GivenSettings } from "../given-settings";
import { nameOfHost, type StoredMember } from "../stored-member";

/** A limit of the protocol, in `member/managed/protocol.ts`. */
const nameCharactersMax = 253;

export interface Machine {
  readonly hostName: string;
  readonly stored: StoredMember | undefined;
}

export interface MemberNames {
  readonly name: string;
  /** The name that the member would have with an empty data directory. */
  readonly machineName: string;
  /** The host to advertise if no setting has a better one. */
  readonly hostName: string;
}

/** A member with data keeps its stored name, whatever the machine is called. */
export function memberNamesOf(given: GivenSettings, machine: Machine): MemberNames {
  const hostName = usableHostName(machine);
  const machineName = given.has("name") ? given.value("name") : nameOfHost(hostName);
  return { name: machine.stored?.name ?? machineName, machineName, hostName };
}

/** A machine that has lost its host name is called localhost, which is not an address for other machines. */
function usableHostName({ hostName, stored }: Machine): string {
  return stored && isLoopbackHost(nameOfHost(hostName)) ? stored.name : hostName;
}

export function refuseLongName(given: GivenSettings, name: string): void {
  if (name.length > nameCharactersMax)
    given.refuse("name", `must not be longer than ${nameCharactersMax} characters with --peers`);
}

/** `--force-new-cluster-on` can name the member or its machine. */
export function isForcedMember(given: GivenSettings, { name, machineName }: MemberNames): boolean {
  return (
    given.has("force-new-cluster-on") && [name, machineName].includes(given.value("force-new-cluster-on"))
  );
}
