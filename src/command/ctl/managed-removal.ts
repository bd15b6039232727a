/** The warning of `member remove` in a managed cluster, which repairs a removed member instead of keeping it out. */
import { membersCalled } from "../../base/domain/member-names";
import { keepOutCommand, rejoinText } from "../../service/managed/rejoin";
import { safe } from "../inspect/screen";
import { getJson, restOnlyClientOf } from "./rest";
import type { Session } from "./session";

/** `text` is the member's name or ID. Undefined unless the cluster is known to be managed. */
export async function rejoinWarning(session: Session, text: string): Promise<string | undefined> {
  // etcd has no REST API, and a member may serve it on other URLs. The removal itself reports any other failure.
  const members = await managedMembers(session).catch(() => undefined);
  if (members === undefined) return undefined;
  const name = membersCalled(members, text)[0]?.name;
  return safe(
    `the cluster is in managed mode, so ${rejoinText(name)}. To keep it out, run: ${keepOutCommand(name)}`,
  );
}

async function managedMembers(session: Session) {
  const rest = await restOnlyClientOf(session);
  if (!(await getJson(rest, "/managed", "member remove")).managed) return undefined;
  const { members } = await getJson(rest, "/members?serializable=true", "member remove");
  return members.map(({ id, name }) => ({ ID: BigInt(`0x${id}`), name }));
}
