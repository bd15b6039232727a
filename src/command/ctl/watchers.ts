/** `watch --list`: the clients that a change of a key would notify. */
import { countOf, plural } from "../../base/text/format";
import { base64Of } from "../framework/byte-text";
import { complain } from "../framework/output";
import { safe } from "../inspect/screen";
import { badArguments } from "./failure";
import { getJson } from "./rest";
import { type Session, warn } from "./session";

export async function listWatchers(session: Session): Promise<void> {
  const problem = "watch --list requires exactly one key";
  const [key] = session.exactly(1, problem);
  if (key === "") throw badArguments(problem);
  session.requireFormat("simple", "table", "json");
  const path = `/watchers64/${base64Of(key)}` as const;
  const found = await getJson(session, path, "--list");
  const rows = found.clients.map(({ address, user, member, watches }) =>
    [address, user, member, countOf(watches)].map(safe),
  );
  session.show({ json: found, table: { titles: ["client", "user", "member", "watches"], rows } });
  // Only the root role sees the clients, so the total is stated separately.
  if (!session.addsJson) complain(`${plural(found.watches, "watch covers", "watches cover")} this key`);
  if (found.silent.length > 0)
    warn(safe(`the list may be incomplete: no response from ${found.silent.join(", ")}`));
}
