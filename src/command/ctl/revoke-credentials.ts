/** The command `user revoke-credentials`. etcd's API has no such call, so it uses REST. */
import { safe } from "../inspect/screen";
import { sendRequest } from "../rest-request";
import { badArguments } from "./failure";
import { remoteOf } from "./rest";
import type { Session } from "./session";

export async function revokeCredentials(session: Session): Promise<void> {
  const needsName = "user revoke-credentials requires a user name";
  const [name] = session.exactly(1, needsName);
  if (name === "") throw badArguments(needsName);
  if (name === "." || name === "..")
    throw badArguments(
      `the user name "${name}" cannot be part of a URL; use the console, or delete the user`,
    );
  session.requireFormat("simple", "json");
  const path = `/users/${encodeURIComponent(name)}/revoke-credentials` as const;
  const { body } = await sendRequest(await remoteOf(session), { method: "POST", path });
  const { remainingAccess, backupText } = body!;
  const lines = [
    `Credentials of user ${name} revoked: login tokens, sessions, open streams, and certificates from the cluster secret`,
    `Still accepted:${remainingAccess.length === 0 ? " nothing" : ""}`,
    ...remainingAccess.map(({ text }) => `  ${text}`),
    backupText,
  ];
  session.show({ json: body!, simple: () => lines.map(safe) });
}
