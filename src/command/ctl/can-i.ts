/** The command `auth can-i`, the permission tester. It uses only etcd's API. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { accessNames } from "../../service/auth/permission-scope";
import { overlaps } from "../../service/auth/rights";
import { PermittedRanges } from "../../state/auth/permitted-ranges";
import { keyRange } from "../../state/mvcc/key-range";
import { Failure } from "../framework/failure";
import { badArguments, exit } from "./failure";
import { rangeOf } from "./roles";
import { type Session, warn } from "./session";

/** The user that this command logs in as: by --user, or by the common name of its certificate. */
async function ownName(session: Session): Promise<string> {
  const { login, tls } = (await session.unconnected()).options;
  if (login !== undefined) return login.name;
  if (tls?.secrets !== undefined && tls.certFile === undefined) return "root";
  const subject = tls?.certFile === undefined ? "" : new X509Certificate(readFileSync(tls.certFile)).subject;
  const name = /^CN=(.+)$/m.exec(subject)?.[1]?.replace(/\\(.)/g, "$1");
  if (name === undefined) throw badArguments("specify the user to test with --as, or log in with --user");
  return name;
}

export async function canI(session: Session): Promise<void> {
  const [access = "", key, end, ...surplus] = session.line.arguments;
  if (key === undefined || surplus.length > 0)
    throw badArguments("can-i requires an access type (read or write) and a key or range");
  if (access !== "read" && access !== "write")
    throw badArguments(`invalid access type ${JSON.stringify(access)}: use read or write`);
  const keys = rangeOf(session, key, end);
  const asked = keyRange(keys.key, keys.rangeEnd);
  if (asked.high !== undefined && asked.high <= asked.low)
    throw badArguments("the range end must sort after the key");
  session.requireFormat("simple", "json");
  const user = session.line.text("as") || (await ownName(session));
  const held = (await session.call("userGet", { name: user })).roles;
  const grants = [];
  for (const role of held.includes("root") ? [] : held) {
    for (const permission of (await session.call("roleGet", { role })).perm) {
      const type = accessNames[permission.permType];
      if ((type === access || type === "readwrite") && overlaps(permission, asked))
        grants.push({ role, range: keyRange(permission.key, permission.rangeEnd) });
    }
  }
  const allowed =
    held.includes("root") || new PermittedRanges(grants.map(({ range }) => range)).covers(asked);
  const roles = held.includes("root") ? ["root"] : [...new Set(grants.map(({ role }) => role))];
  if (!(await session.call("authStatus", {})).enabled)
    warn("authentication is disabled, so permissions are not enforced yet");
  const by = `${roles.length === 1 ? "role" : "roles"} ${roles.join(", ")}`;
  const reason = allowed
    ? `granted by ${by}`
    : roles.length > 0
      ? `only some of these keys are covered, by ${by}`
      : `no role of user ${user} grants this permission`;
  session.show({
    json: { user, access, allowed, roles: allowed ? roles : [] },
    simple: () => [`${allowed ? "yes" : "no"} (${reason})`],
  });
  if (!allowed) throw new Failure(exit.error, "");
}
