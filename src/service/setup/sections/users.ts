/** The section `users`: each user with a password and all roles. */
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import { emptyBytes } from "../../../base/bytes";
import { nearestName } from "../../../config/nearest";
import { RoleSchema, type User, UserSchema } from "../../../proto/gen/etcd/auth_pb";
import { inByteOrder, rootName } from "../../../state/auth/auth-table";
import { passwordBytesMax } from "../../auth/passwords";
import type { Field } from "../field";
import { closedObject, type Detail, type Plan, type ReadContext, section, setDetails } from "../section";

/** Each password costs a bcrypt comparison at every apply. */
const usersMax = 1_000;
const rolesOfUserMax = 100;

const UserShape = closedObject("SetupUser", {
  name: Type.String(),
  password: Type.Optional(Type.String()),
  noPassword: Type.Optional(
    Type.Boolean({
      description: "The user is identified only by a client certificate or an identity provider.",
    }),
  ),
  roles: Type.Optional(
    Type.Array(Type.String(), {
      description: "The user's roles. Each must be either root or a role defined in this setup.",
    }),
  ),
});
type Wanted = Static<typeof UserShape>;

export const users = section({
  shape: Type.Array(UserShape),
  read: (list, context) =>
    list.distinct(
      usersMax,
      (field) => readUser(field, context),
      ({ name }) => name,
    ),
  async plan(wanted, plan) {
    planRootRole(wanted, plan);
    for (const user of wanted) await planUser(user, plan);
    const kept = new Set([rootName, ...wanted.map(({ name }) => name)]);
    for (const name of plan.member.state.auth.userNames())
      if (!kept.has(name) && plan.prune({ kind: "user", name })) plan.command.deletedUsers.push(name);
  },
});

function readUser(field: Field, { passwords, defined }: ReadContext): Wanted {
  const sources =
    passwords === undefined ? (["password"] as const) : (["passwordFile", "passwordEnv"] as const);
  const given = field.fields(["name", ...sources, "noPassword", "roles"], {
    password: 'passwords are not stored in this file; use "passwordFile" or "passwordEnv"',
  });
  const name = given.name?.name() ?? field.refuse('missing field "name"');
  const listed =
    given.roles?.distinct(
      rolesOfUserMax,
      (item) => readRole(item, defined.roles),
      (role) => role,
    ) ?? [];
  const roles = inByteOrder(new Set(name === rootName ? [rootName, ...listed] : listed));
  defined.users.add(name);

  const noPassword = given.noPassword?.boolean() === true;
  const givenSources = sources.flatMap((one) => given[one] ?? []);
  const expectedCount = noPassword ? 0 : 1;
  if (givenSources.length !== expectedCount)
    field.refuse(
      `user "${name}" requires exactly one of ${sources.map((one) => `"${one}"`).join(", ")} and "noPassword: true"`,
    );
  const [source] = givenSources;
  if (source === undefined) return { name, noPassword, roles };
  let password: string;
  if (passwords === undefined) password = source.text();
  else if (source === given.passwordFile) password = passwords.fromFile(source);
  else password = passwords.fromVariable(source);
  checkPassword(password, source);
  return { name, password, roles };
}

function readRole(field: Field, defined: ReadonlySet<string>): string {
  const role = field.name();
  if (role === rootName || defined.has(role)) return role;
  const nearest = nearestName(role, [rootName, ...defined]);
  const suggestion = nearest === undefined ? "" : `, or did you mean "${nearest}"?`;
  return field.refuse(`role "${role}" is not defined; add it to "roles"${suggestion}`);
}

function checkPassword(password: string, source: Field): void {
  if (password === "") source.refuse('the password is empty; set one, or use "noPassword: true"');
  if (Buffer.byteLength(password) > passwordBytesMax)
    source.refuse(
      `the password is longer than ${passwordBytesMax} bytes, the limit of bcrypt; use a shorter one`,
    );
}

/** The role root works without being stored, but etcdctl fails to show a user whose role does not exist. */
function planRootRole(wanted: readonly Wanted[], plan: Plan): void {
  const isPlanned = plan.changes.some(({ kind, name }) => kind === "role" && name === rootName);
  if (isPlanned || plan.member.state.auth.permissionsOf(rootName) !== undefined) return;
  if (!wanted.some(({ roles }) => roles?.includes(rootName))) return;
  plan.put({ kind: "role", name: rootName }, false, []);
  plan.command.roles.push(create(RoleSchema, { name: Buffer.from(rootName) }));
}

async function planUser({ name, password, roles = [] }: Wanted, plan: Plan): Promise<void> {
  const before = plan.member.state.auth.user(name);
  const keepsPassword =
    before !== undefined && (plan.keptPasswords.has(name) || (await hasPassword(before, password, plan)));
  const details = [
    ...(keepsPassword ? [] : passwordDetails(before, password)),
    ...setDetails("role", before?.roles ?? [], roles),
  ];
  if (!plan.put({ kind: "user", name }, before !== undefined, details)) return;
  const noPassword = keepsPassword ? isPasswordless(before) : password === undefined;
  const hash = keepsPassword ? before.password : await hashOf(name, password, plan);
  plan.command.users.push(
    create(UserSchema, { name: Buffer.from(name), password: hash, roles, options: { noPassword } }),
  );
}

/** Describes a change of the password. A new user's password is not shown as a change. */
function passwordDetails(before: User | undefined, password: string | undefined): Detail[] {
  if (password === undefined) return [{ field: "noPassword", after: "true" }];
  if (before === undefined) return [];
  if (isPasswordless(before)) return [{ field: "password" }, { field: "noPassword", before: "true" }];
  return [{ field: "password" }];
}

async function hashOf(name: string, password: string | undefined, { passwords }: Plan): Promise<Uint8Array> {
  return password === undefined ? emptyBytes : Buffer.from(await passwords.hash(name, password));
}

function isPasswordless(user: User): boolean {
  return user.options?.noPassword === true;
}

async function hasPassword(user: User, password: string | undefined, { passwords }: Plan): Promise<boolean> {
  if (isPasswordless(user)) return password === undefined;
  return password !== undefined && passwords.matches(password, user.password);
}
