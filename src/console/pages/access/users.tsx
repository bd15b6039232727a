/** @jsxImportSource #console */
/** The list of users, and the pages of one user. */
import { create } from "@bufbuild/protobuf";
import { inheritedRulesWarning } from "../../../service/auth/reused-names";
import { afterEffect } from "../../../base/errors";
import { withSubject } from "../../../base/text/format";
import {
  AuthUserAddRequestSchema,
  AuthUserChangePasswordRequestSchema,
  AuthUserDeleteRequestSchema,
  AuthUserGrantRoleRequestSchema,
  AuthUserRevokeRoleRequestSchema,
} from "../../../proto/gen/etcd/rpc_pb";
import type { UserView } from "../../../service/auth/rights";
import { Problem } from "../../../api/http/problem";
import { Panel, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Form, Hidden, SelectField } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { State } from "../../components/state";
import { actionsColumn, Table } from "../../components/table";
import { Commands } from "../../components/values";
import type { Form as PostedForm } from "../../form";
import type { Html } from "../../html";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { checkFields, fieldProblem } from "../../refusal";
import { plainText } from "../../words";
import {
  asCommands,
  ctl,
  deletionContent,
  done,
  filtered,
  nameProblem,
  Names,
  NewName,
  NewPassword,
  passwordProblems,
  passwordVariable,
  RevokeCommands,
  roleHref,
  trails,
  typedName,
  userHref,
} from "./parts";
import { IssuersSection } from "./issuers";
import { GrantsTable } from "./permissions";
import { rolesOf } from "./roles";

const forRoot = { section: "users", permission: "root" } as const;
export const trail = trails.user;
const roleChoicesMax = 200;
export const accountTitle = "My permissions";

export function userOf({ services, call }: PageRequest, name = ""): UserView {
  const user = services.rights.user(name, call);
  if (user !== undefined) return user;
  throw new Problem("not-found", `User "${plainText(name)}" not found.`, {
    fix: "Select a user from the list of users.",
  });
}

export function UsersTable({
  users,
  empty,
}: {
  readonly users: readonly UserView[];
  readonly empty: string;
}): Html {
  return (
    <Table
      caption="Users"
      class="access-table"
      rows={users}
      rowHref={({ name }) => userHref(name)}
      empty={empty}
      columns={[
        { head: "User", names: true, cell: ({ name }) => <Names of={[name]} href={userHref} /> },
        {
          head: "Roles",
          cell: ({ roles }) =>
            roles.length === 0 ? (
              <State tone="warn">None: no access to keys</State>
            ) : (
              <Names of={roles} href={roleHref} />
            ),
        },
        {
          head: "Authentication",
          cell: ({ hasPassword }) => (hasPassword ? "Password" : "No password"),
        },
      ]}
    />
  );
}

function listContent(request: PageRequest): PageContent {
  const { needsUser, services, call } = request;
  const { rows, filter } = filtered(request, "/users", services.rights.users(call));
  return {
    title: "Users",
    actions: (
      <>
        <LinkButton href="/ui/users/test">Test a permission</LinkButton>
        <LinkButton href="/ui/users/add" kind={needsUser ? "primary" : "secondary"} icon="plus">
          Add user
        </LinkButton>
      </>
    ),
    body: (
      <div class="stack">
        <Panel class="auth-state">
          <div>
            <State
              tone={needsUser ? "ok" : "warn"}
            >{`Authentication is ${needsUser ? "enabled" : "disabled"}`}</State>
            <p class="muted">
              {needsUser
                ? "Clients must authenticate, and their roles determine what they can access."
                : "All clients have full access. You can create users and roles before you enable authentication."}
            </p>
          </div>
          {request.services.auth.isRequired ? (
            <p class="muted">Always on in secure mode</p>
          ) : needsUser ? (
            <LinkButton href="/ui/users/disable">Disable authentication</LinkButton>
          ) : (
            <LinkButton href="/ui/users/enable" kind="primary">
              Enable authentication
            </LinkButton>
          )}
        </Panel>
        {filter}
        <UsersTable users={rows} empty={filter === false ? "No users yet." : "No matching users."} />
        <Commands of={asCommands(ctl(request, "auth status"), ctl(request, "user list"))} />
        <IssuersSection request={request} />
      </div>
    ),
  };
}

function RoleChoices({
  request,
  form,
}: {
  readonly request: PageRequest;
  readonly form: PostedForm | undefined;
}): Html {
  const roles = rolesOf(request);
  const chosen = form?.all("role") ?? [];
  return (
    <fieldset class="choices role-choices">
      <legend>Roles</legend>
      <div>
        {roles.slice(0, roleChoicesMax).map(({ name }) => (
          <Checkbox name="role" value={name} checked={chosen.includes(name)}>
            {plainText(name)} {name === "root" && <span class="muted">– full access</span>}
          </Checkbox>
        ))}
      </div>
      {roles.length > roleChoicesMax && (
        <p class="muted">{`Showing the first ${roleChoicesMax} roles. Grant others after you add the user.`}</p>
      )}
    </fieldset>
  );
}

function addContent(request: PageRequest, form?: PostedForm): PageContent {
  const name = typedName(form) || "NAME";
  const commands = [
    addCommand(request, name, form?.text("certificate") !== undefined),
    ...(form?.all("role") ?? []).map((role) => ctl(request, "user grant-role", name, role)),
  ];
  return {
    title: "Add user",
    trail,
    body: (
      <>
        <Form request={request} action="/users/add" inPlace id="new-user" class="narrow">
          <NewName form={form} autofocus />
          <NewPassword />
          <Checkbox name="certificate" checked={form?.text("certificate") !== undefined}>
            Certificate only{" "}
            <span class="muted">
              – the common name is the user name; requires <code class="nowrap">--client-cert-auth</code>
            </span>
          </Checkbox>
          <RoleChoices request={request} form={form} />
          <Button kind="primary">Add user</Button>
        </Form>
        <FormCommand
          form="new-user"
          action="/users/add"
          of={commands.includes(undefined) ? [] : asCommands(commands.join("\n"))}
        />
      </>
    ),
  };
}

function UserPermissions({
  request,
  user,
}: {
  readonly request: PageRequest;
  readonly user: UserView;
}): Html {
  return (
    <div class="stack">
      {user.roles.includes("root") ? (
        <p>Full access, granted by the root role.</p>
      ) : (
        <GrantsTable grants={request.services.rights.grants(user.name, request.call)} />
      )}
      <Commands
        of={asCommands(
          ctl(request, user.roles.includes("root") ? "user get" : "user get --detail", user.name),
        )}
      />
    </div>
  );
}

const isOwnRootRole = ({ call, needsUser }: PageRequest, name: string, role: string): boolean =>
  needsUser && role === "root" && name !== "root" && name === call.caller.user;

function userContent(request: PageRequest, user: UserView, form?: PostedForm): PageContent {
  const { name, roles } = user;
  const fixed = name === "root" && request.needsUser ? "Authentication requires the root user" : undefined;
  const mayChangePassword =
    request.services.rights.readOnlyRefusalOf(name === "root" ? "root" : "users") === undefined;
  const options = rolesOf(request)
    .filter((role) => !roles.includes(role.name))
    .map((role) => ({ value: role.name, text: plainText(role.name) }));
  const revoke = (role: string): Html => (
    <Form request={request} action="/user/revoke" class="bare row-form">
      <Hidden fields={{ name, role }} />
      {isOwnRootRole(request, name, role) && (
        <Checkbox name="own-access" required>
          Give up my administrative access
        </Checkbox>
      )}
      <Button label={`Revoke ${plainText(role)}`} reason={role === "root" ? fixed : undefined}>
        Revoke
      </Button>
    </Form>
  );
  return {
    title: plainText(name),
    trail,
    actions: (
      <>
        <LinkButton href={address("/ui/users/test", { user: name })}>Test a permission</LinkButton>
        <LinkButton href={address("/ui/user/revoke-credentials", { name })}>Revoke credentials</LinkButton>
        <LinkButton href={address("/ui/user/delete", { name })} icon="trash-2" reason={fixed}>
          Delete user
        </LinkButton>
      </>
    ),
    body: (
      <>
        <div class="halves">
          <Section title="Roles">
            <div class="stack">
              <Table
                caption="Roles"
                class="access-table"
                rows={roles}
                empty="No roles."
                columns={[
                  { head: "Role", names: true, cell: (role) => <Names of={[role]} href={roleHref} /> },
                  { ...actionsColumn(revoke), priority: 1 },
                ]}
              />
              {request.maySubmit("/ui/user/revoke") && (
                <RevokeCommands
                  of={roles
                    .filter((role) => role !== "root" || fixed === undefined)
                    .map((role) => ctl(request, "user revoke-role", name, role))}
                />
              )}
              {options.length > 0 && request.maySubmit("/ui/user/grant") && (
                <div>
                  <Form request={request} action="/user/grant" inPlace id="grant" class="inline fields">
                    <Hidden fields={{ name }} />
                    <SelectField
                      label="Role to grant"
                      name="role"
                      value={form?.text("role")}
                      options={[{ value: "", text: "Select…" }, ...options]}
                    />
                    <Button kind="primary">Grant role</Button>
                  </Form>
                  <FormCommand
                    form="grant"
                    action="/user/grant"
                    of={asCommands(ctl(request, "user grant-role", name, form?.text("role") || "ROLE"))}
                  />
                </div>
              )}
            </div>
          </Section>
          <Section
            title="Password"
            lead={
              !user.hasPassword
                ? "This user has no password and authenticates with a client certificate or single sign-on."
                : mayChangePassword
                  ? "Changing the password invalidates this user's sessions and tokens on all members."
                  : "This standby copies its users and passwords from its source. Change them there."
            }
          >
            {user.hasPassword && mayChangePassword && (
              <>
                <Form request={request} action="/user/password" inPlace>
                  <Hidden fields={{ name }} />
                  <NewPassword label="New password" />
                  <Button>Change password</Button>
                </Form>
                <div class="decide">
                  <Commands of={asCommands(ctl(request, "user passwd", name))} />
                </div>
              </>
            )}
          </Section>
        </div>
        <Section title="Permissions">
          <UserPermissions request={request} user={user} />
        </Section>
      </>
    ),
  };
}

function accountContent(request: PageRequest): PageContent {
  const title = accountTitle;
  if (!request.needsUser)
    return { title, body: <p>You have full access because authentication is disabled.</p> };
  const { kind, user, subject } = request.call.caller;
  return {
    title,
    actions: <LinkButton href={address("/ui/users/test", { user })}>Test a permission</LinkButton>,
    body: (
      <div class="stack">
        <p class="muted">
          {kind === "admin"
            ? "You are signed in with the admin token, which has the permissions of root."
            : `You are signed in as ${plainText(withSubject(user, subject))}. Only users with the root role can change roles and passwords.`}
        </p>
        <UserPermissions request={request} user={userOf(request, user)} />
      </div>
    ),
  };
}

/** Adds a user and returns the equivalent command. A user without a password logs in by certificate. */
export async function addUser(
  request: PageRequest,
  name: string,
  password: string | undefined,
): Promise<string | undefined> {
  const noPassword = password === undefined;
  const user = create(AuthUserAddRequestSchema, { name, password: password ?? "", options: { noPassword } });
  await request.services.auth.userAdd(user, request.call);
  return addCommand(request, name, noPassword);
}

export function addCommand(request: PageRequest, name: string, noPassword = false): string | undefined {
  if (noPassword) return ctl(request, "user add --no-password", name);
  const add = ctl(request, "user add", name);
  const password = passwordVariable(name);
  // Other users could read an argument, so the password and its confirmation go through standard input.
  return add && `printf '%s\\n' ${password} ${password} | ${add}`;
}

/** Grants a role to a user. Returns the equivalent command. */
export async function grantRole(
  request: PageRequest,
  user: string,
  role: string,
): Promise<string | undefined> {
  await request.services.auth.userGrantRole(
    create(AuthUserGrantRoleRequestSchema, { user, role }),
    request.call,
  );
  return ctl(request, "user grant-role", user, role);
}

export const userPages: readonly Page[] = [
  { ...forRoot, path: "/users", memory: "large", render: listContent },
  {
    ...forRoot,
    path: "/users/add",
    memory: "small",
    changes: "users",
    render: (request) => addContent(request),
  },
  {
    ...forRoot,
    path: "/user",
    memory: "small",
    render: (request) => userContent(request, userOf(request, request.query.text("name"))),
  },
  { ...forRoot, path: "/account", memory: "small", permission: "user", render: accountContent },
  {
    ...forRoot,
    path: "/user/delete",
    memory: "small",
    changes: "users",
    render(request) {
      const { name } = userOf(request, request.query.text("name"));
      return deletionContent(
        request,
        "user",
        name,
        <>
          <p>
            This user's sessions, tokens and certificates from the cluster secret are invalidated immediately,
            and their watches are canceled. No keys are deleted.
          </p>
          {name === request.call.caller.user && (
            <State tone="warn">This is your own account. You will be signed out.</State>
          )}
        </>,
      );
    },
  },
];

export const userActions: readonly Action[] = [
  commandAction({ ...forRoot, path: "/users/add" }, (request) => addContent(request, request.form)),
  commandAction({ ...forRoot, path: "/user/grant" }, (request) =>
    userContent(request, userOf(request, request.form.text("name")), request.form),
  ),
  {
    ...forRoot,
    path: "/users/add",
    memory: "small",
    changes: "users",
    async run(request) {
      const { form, services, call } = request;
      const name = typedName(form);
      const hasPassword = form.text("certificate") === undefined;
      const roles = [...new Set(form.all("role"))];
      const existing = new Set(rolesOf(request).map((role) => role.name));
      const missing = roles.find((role) => !existing.has(role));
      const unused = form.text("password")
        ? { password: "Leave the password empty for a certificate-only user." }
        : {};
      checkFields({
        name: nameProblem(name, services.rights.users(call), hasPassword),
        role: missing === undefined ? undefined : `Role "${plainText(missing)}" not found.`,
        ...(hasPassword ? passwordProblems(form) : unused),
      });
      const commands = [await addUser(request, name, hasPassword ? form.text("password") : undefined)];
      try {
        for (const role of roles) commands.push(await grantRole(request, name, role));
      } catch (error) {
        throw afterEffect(error);
      }
      const granted =
        roles.length === 0 ? "" : ` with ${roles.length === 1 ? "role" : "roles"} ${roles.join(", ")}`;
      const text = `User ${name} added${granted}`;
      const outcome = done(userHref(name), text, ...commands);
      const warning = inheritedRulesWarning(services.revocation.issuerRules(name));
      return warning === undefined
        ? outcome
        : { ...outcome, notice: { ...outcome.notice, tone: "warn", text: plainText(`${text}. ${warning}`) } };
    },
  },
  {
    ...forRoot,
    path: "/user/grant",
    memory: "small",
    changes: "users",
    async run(request) {
      const user = userOf(request, request.form.text("name"));
      const role = request.form.text("role") ?? "";
      if (role === "") throw fieldProblem("role", "Select a role.");
      return done(
        userHref(user.name),
        `Role ${role} granted to ${user.name}`,
        await grantRole(request, user.name, role),
      );
    },
  },
  {
    ...forRoot,
    path: "/user/revoke",
    memory: "small",
    changes: "users",
    async run(request) {
      const { form, services, call } = request;
      const { name } = userOf(request, form.text("name"));
      const role = form.text("role") ?? "";
      if (isOwnRootRole(request, name, role) && !form.has("own-access"))
        throw fieldProblem("own-access", "Select this checkbox to revoke your own root role.");
      await services.auth.userRevokeRole(create(AuthUserRevokeRoleRequestSchema, { name, role }), call);
      const to = services.rights.of(call).root ? userHref(name) : "/ui/account";
      return done(to, `Role ${role} revoked from ${name}`, ctl(request, "user revoke-role", name, role));
    },
  },
  {
    ...forRoot,
    path: "/user/password",
    memory: "small",
    changes: "root",
    async run(request) {
      const { form, services, call } = request;
      const user = userOf(request, form.text("name"));
      const { name } = user;
      if (!user.hasPassword)
        throw new Problem("conflict", "This user authenticates only with a client certificate.");
      checkFields(passwordProblems(form));
      const password = form.text("password")!;
      await services.auth.userChangePassword(
        create(AuthUserChangePasswordRequestSchema, { name, password }),
        call,
      );
      const isOwn =
        call.caller.kind === "user" && call.caller.user === name && call.caller.subject === undefined;
      return {
        ...done(userHref(name), `Password changed for ${name}`, ctl(request, "user passwd", name)),
        signIn: isOwn ? name : undefined,
      };
    },
  },
  {
    ...forRoot,
    path: "/user/delete",
    memory: "small",
    changes: "users",
    async run(request) {
      const { name } = userOf(request, request.form.text("name"));
      await request.services.auth.userDelete(create(AuthUserDeleteRequestSchema, { name }), request.call);
      return done("/ui/users", `User ${name} deleted`, ctl(request, "user delete", name));
    },
  },
];
