/** The commands that do the same as the pages about members. */
import { idIn } from "../../base/domain/member-names";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { type Command, shellQuoted } from "../components/values";
import { isSilent } from "../words";
import { type Connection, ctl } from "./keys/commands";

export function idOf({ id }: Pick<MemberView, "id">): bigint {
  return BigInt(`0x${id}`);
}

/** The member's name if that identifies it and needs no quoting in a shell or URL. Otherwise its id. */
export function memberArgument({ members }: Pick<ClusterView, "members">, { id, name }: MemberView): string {
  const isUnique = members.filter((other) => other.name === name).length === 1;
  const isShadowed = members.some((other) => idIn(other.id) === idIn(name));
  return isUnique && !isShadowed && /^\w[\w.-]*$/.test(name) ? name : id;
}

/** `words` must be quoted already. */
export function ctlCommand(connection: Connection, words: string): Command {
  return ctl(connection, words)!;
}

export function memberCommand(
  connection: Connection,
  verb: "promote" | "remove",
  member: MemberView,
): Command {
  const view = connection.services.status.view(connection.call);
  return ctlCommand(connection, `member ${verb} ${memberArgument(view, member)}`);
}

/** `move-leader` requires the current leader among its endpoints, so all reachable voters are listed. */
export function moveLeaderCommand(view: ClusterView, member: MemberView): Command {
  const endpoints = view.members
    .filter((one) => !one.learner && !isSilent(one))
    .flatMap(({ clientUrls }) => clientUrls.slice(0, 1));
  return {
    tool: "keelson",
    text: `keelson ctl --endpoints ${shellQuoted(endpoints.join(","))} move-leader ${memberArgument(view, member)}`,
  };
}
