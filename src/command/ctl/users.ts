/** The commands under `user` and `auth`. */
import { wasRefused } from "../../client/grpc-client";
import { inheritedRulesWarning } from "../../service/auth/reused-names";
import { askPassword, readLine, readRest } from "../framework/input";
import { printLines } from "../framework/output";
import { badArguments, exit, failsWith } from "./failure";
import { requestIfServed } from "./rest";
import { showRole } from "./roles";
import { type Session, warn } from "./session";

function userOf(session: Session): string {
  return session.exactly(1, `${session.line.path.join(" ")} command requires user name as its argument`)[0];
}

async function newPassword({ line }: Session, name: string): Promise<string> {
  // Use only the first word of stdin as the password. etcdctl does the same, and scripts may rely on it.
  if (!line.isOn("interactive"))
    return /\S+/.exec(String((await readLine()) ?? (await readRest())))?.[0] ?? "";
  const ask = (prompt: string) => askPassword(prompt).catch(failsWith(exit.usage));
  const password = await ask(`Password of ${name}: `);
  if (password === "") throw badArguments("empty password");
  if (password !== (await ask(`Type password of ${name} again for confirmation: `)))
    throw badArguments("given passwords are different");
  return password;
}

async function newLogin(session: Session): Promise<{ name: string; password: string }> {
  const name = userOf(session);
  if (session.line.isOn("no-password")) return { name, password: "" };
  const given = session.line.text("new-user-password");
  const colon = name.indexOf(":");
  if (given !== "" || colon < 0) return { name, password: given || (await newPassword(session, name)) };
  if (colon === 0) throw badArguments("empty user name is not allowed");
  return { name: name.slice(0, colon), password: name.slice(colon + 1) };
}

export async function add(session: Session): Promise<void> {
  const request = { ...(await newLogin(session)), options: { noPassword: session.line.isOn("no-password") } };
  await session.change("userAdd", request, `User ${request.name} created`);
  if (session.isLink) return;
  // The user exists now, so a server without the REST API must not fail the command.
  const path = `/users/${encodeURIComponent(request.name)}` as const;
  const user = await requestIfServed(session, { method: "GET", path }).catch(() => undefined);
  const warning = inheritedRulesWarning(user?.issuerRules);
  if (warning !== undefined) warn(warning);
}

export async function remove(session: Session): Promise<void> {
  const name = userOf(session);
  await session.change("userDelete", { name }, `User ${name} deleted`);
}

export async function get(session: Session): Promise<void> {
  const name = userOf(session);
  const message = await session.call("userGet", { name }, session.noDeadline);
  if (!session.line.isOn("detail"))
    return session.show({ message, simple: () => [`User: ${name}`, ["Roles:", ...message.roles].join(" ")] });
  session.tell([`User: ${name}`], message);
  for (const role of message.roles) {
    if (!session.addsJson) printLines([""]);
    await showRole(session, role);
  }
}

export async function list(session: Session): Promise<void> {
  session.exactly(0, "user list command requires no arguments");
  const message = await session.call("userList", {}, session.noDeadline);
  session.show({ message, simple: () => message.users });
}

export async function changePassword(session: Session): Promise<void> {
  const name = userOf(session);
  const password = await newPassword(session, name);
  await session.change("userChangePassword", { name, password }, "Password updated");
}

export async function grant(session: Session): Promise<void> {
  const [user, role] = session.exactly(
    2,
    "user grant command requires user name and role name as its argument",
  );
  await session.change("userGrantRole", { user, role }, `Role ${role} is granted to user ${user}`);
}

export async function revoke(session: Session): Promise<void> {
  const [name, role] = session.exactly(
    2,
    "user revoke-role requires user name and role name as its argument",
  );
  await session.change("userRevokeRole", { name, role }, `Role ${role} is revoked from user ${name}`);
}

export async function enableAuth(session: Session): Promise<void> {
  session.exactly(0, "auth enable command does not accept any arguments");
  const message = await session.call("authEnable", {}).catch(async (error: unknown) => {
    if (!wasRefused(error, "rootRoleNotExist")) throw error;
    await session.call("roleAdd", { name: "root" });
    await session.call("userGrantRole", { user: "root", role: "root" });
    return session.call("authEnable", {});
  });
  session.tell(["Authentication Enabled"], message);
}

export async function disableAuth(session: Session): Promise<void> {
  session.exactly(0, "auth disable command does not accept any arguments");
  session.tell(["Authentication Disabled"], await session.call("authDisable", {}));
}

export async function authStatus(session: Session): Promise<void> {
  session.exactly(0, "auth status command does not accept any arguments");
  const message = await session.call("authStatus", {});
  session.show({
    message,
    simple: () => [`Authentication Status: ${message.enabled}`, `AuthRevision: ${message.authRevision}`],
  });
}
