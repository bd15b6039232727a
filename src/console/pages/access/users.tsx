/** @jsxImportSource #console */
/** The list of users, and the pages of one user. */
import { create } from "@bufbuild/protobuf";
import {
  AuthUserAddRequestSchema,
  AuthUserChangePasswordRequestSchema,
  AuthUserDeleteRequestSchema,
  AuthUserGrantRoleRequestSchema,
  AuthUserRevokeRoleRequestSchema,
} from "../../../proto/gen/etcd/rpc_pb";
import type { UserView } from "../../../service/auth/rights";
import { Problem } from "../../../transport/http/problem";
import { Panel, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Field, Form, Select } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { State } from "../../components/state";
import { Table } from "../../components/table";
import { Commands } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { plainText } from "../../words";
import {
  again,
  asEtcdctl,
  ctl,
  deletionContent,
  done,
  filtered,
  hasProblems,
  Hidden,
  nameProblem,
  Names,
  NewName,
  NewPassword,
  noSlips,
  passwordProblems,
  passwordVariable,
  RevokeCommands,
  roleHref,
  trails,
  typedName,
  userHref,
} from "./parts";
import { GrantsTable } from "./permissions";
import { rolesOf } from "./roles";

const forRoot = { section: "users", permission: "root" } as const;
export const trail = trails.user;

function userOf({ services, call }: PageRequest, name = ""): UserView {
  const user = services.rights.user(name, call);
  if (user !== undefined) return user;
  throw new Problem("not-found", `There is no user ${plainText(name)}.`, {
    fix: "Choose one from the users.",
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
              <State tone="warn">None: may use no key</State>
            ) : (
              <Names of={roles} href={roleHref} />
            ),
        },
        { head: "Logs in with", cell: ({ hasPassword }) => (hasPassword ? "password" : "certificate only") },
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
            <State tone={needsUser ? "ok" : "warn"}>{`Authentication is ${needsUser ? "on" : "off"}`}</State>
            <p class="muted">
              {needsUser
                ? "Clients log in, and may do what their roles permit."
                : "Every client may do everything. You can prepare users and roles first."}
            </p>
          </div>
          {needsUser ? (
            <LinkButton href="/ui/users/disable">Turn it off</LinkButton>
          ) : (
            <LinkButton href="/ui/users/enable" kind="primary">
              Turn on authentication
            </LinkButton>
          )}
        </Panel>
        {filter}
        <UsersTable users={rows} empty={filter === false ? "No users yet." : "No user has such a name."} />
      </div>
    ),
  };
}

function addContent(request: PageRequest, { form, problems } = noSlips): PageContent {
  return {
    title: "Add user",
    trail,
    body: (
      <>
        <Form request={request} action="/users/add" inPlace id="new-user" class="narrow">
          <NewName form={form} problems={problems} autofocus />
          <NewPassword problems={problems} />
          <Checkbox name="certificate" checked={form?.text("certificate") !== undefined}>
            Certificate only{" "}
            <span class="muted">
              – its common name is the user; needs <code class="nowrap">--client-cert-auth</code>
            </span>
          </Checkbox>
          <Button kind="primary">Add user</Button>
        </Form>
        <FormCommand
          form="new-user"
          action="/users/add"
          of={asEtcdctl(
            addCommand(request, typedName(form) || "NAME", form?.text("certificate") !== undefined),
          )}
        />
      </>
    ),
  };
}

function MayDo({ request, user }: { readonly request: PageRequest; readonly user: UserView }): Html {
  if (user.roles.includes("root")) return <p>Everything, by the role root.</p>;
  return <GrantsTable grants={request.services.rights.grants(user.name, request.call)} />;
}

function userContent(request: PageRequest, user: UserView, { form, problems } = noSlips): PageContent {
  const { name, roles } = user;
  const fixed = name === "root" && request.needsUser ? "Not while authentication is on" : undefined;
  const options = rolesOf(request)
    .filter((role) => !roles.includes(role.name))
    .map((role) => ({ value: role.name, text: plainText(role.name) }));
  const revoke = (role: string): Html => (
    <Form request={request} action="/user/revoke" class="bare row-form">
      <Hidden fields={{ name, role }} />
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
                empty="None yet."
                columns={[
                  { head: "Role", names: true, cell: (role) => <Names of={[role]} href={roleHref} /> },
                  {
                    head: "Actions",
                    bare: true,
                    priority: 1,
                    headContent: <span class="unseen">Actions</span>,
                    cell: revoke,
                  },
                ]}
              />
              <RevokeCommands
                of={roles
                  .filter((role) => role !== "root" || fixed === undefined)
                  .map((role) => ctl(request, "user revoke-role", name, role))}
              />
              {options.length > 0 && (
                <div>
                  <Form request={request} action="/user/grant" inPlace id="grant" class="inline fields">
                    <Hidden fields={{ name }} />
                    <Field label="Another role" for="role" problem={problems["role"]}>
                      <Select
                        id="role"
                        name="role"
                        value={form?.text("role")}
                        options={[{ value: "", text: "Choose…" }, ...options]}
                      />
                    </Field>
                    <Button kind="primary">Grant role</Button>
                  </Form>
                  <FormCommand
                    form="grant"
                    action="/user/grant"
                    of={asEtcdctl(ctl(request, "user grant-role", name, form?.text("role") || "ROLE"))}
                  />
                </div>
              )}
            </div>
          </Section>
          <Section
            title="Password"
            lead={
              user.hasPassword
                ? "A change ends all sessions and tokens of this user, on all members."
                : "None: this user logs in with a certificate of the same name."
            }
          >
            {user.hasPassword && (
              <>
                <Form request={request} action="/user/password" inPlace>
                  <Hidden fields={{ name }} />
                  <NewPassword label="New password" problems={problems} />
                  <Button>Change password</Button>
                </Form>
                <div class="decide">
                  <Commands of={asEtcdctl(ctl(request, "user passwd", name))} />
                </div>
              </>
            )}
          </Section>
        </div>
        <Section title="Permissions">
          <MayDo request={request} user={user} />
        </Section>
      </>
    ),
  };
}

function accountContent(request: PageRequest): PageContent {
  const title = "What I may do";
  if (!request.needsUser) return { title, body: <p>Everything: authentication is off.</p> };
  const { kind, user } = request.call.caller;
  return {
    title,
    actions: <LinkButton href={address("/ui/users/test", { user })}>Test a permission</LinkButton>,
    body: (
      <div class="stack">
        <p class="muted">
          {kind === "admin"
            ? "You use the admin token, which acts as root."
            : `You are ${plainText(user)}. Only users with the root role can change roles and passwords.`}
        </p>
        <MayDo request={request} user={userOf(request, user)} />
      </div>
    ),
  };
}

/** Adds a user and returns the equivalent etcdctl command. A user without a password logs in by certificate. */
export async function addUser(
  request: PageRequest,
  name: string,
  password: string | undefined,
): Promise<string> {
  const noPassword = password === undefined;
  const user = create(AuthUserAddRequestSchema, { name, password: password ?? "", options: { noPassword } });
  await request.services.auth.userAdd(user, request.call);
  return addCommand(request, name, noPassword);
}

export function addCommand(request: PageRequest, name: string, noPassword = false): string {
  return ctl(
    request,
    `user add ${noPassword ? "--no-password" : `--new-user-password ${passwordVariable(name)}`}`,
    name,
  );
}

/** Grants a role to a user. Returns the equivalent etcdctl command. */
export async function grantRole(request: PageRequest, user: string, role: string): Promise<string> {
  await request.services.auth.userGrantRole(
    create(AuthUserGrantRoleRequestSchema, { user, role }),
    request.call,
  );
  return ctl(request, "user grant-role", user, role);
}

export const userPages: readonly Page[] = [
  { ...forRoot, path: "/users", render: listContent },
  { ...forRoot, path: "/users/add", render: (request) => addContent(request) },
  {
    ...forRoot,
    path: "/user",
    render: (request) => userContent(request, userOf(request, request.query.text("name"))),
  },
  { ...forRoot, path: "/account", permission: "user", render: accountContent },
  {
    ...forRoot,
    path: "/user/delete",
    render(request) {
      const { name } = userOf(request, request.query.text("name"));
      return deletionContent(
        request,
        "user",
        name,
        <>
          <p>All sessions, tokens and watches of this user end at once. No key is deleted.</p>
          {name === request.call.caller.user && (
            <State tone="warn">This is you: you will be signed out.</State>
          )}
        </>,
      );
    },
  },
];

export const userActions: readonly Action[] = [
  commandAction({ ...forRoot, path: "/users/add" }, (request) =>
    addContent(request, { ...noSlips, form: request.form }),
  ),
  commandAction({ ...forRoot, path: "/user/grant" }, (request) =>
    userContent(request, userOf(request, request.form.text("name")), { ...noSlips, form: request.form }),
  ),
  {
    ...forRoot,
    path: "/users/add",
    async run(request) {
      const { form, services, call } = request;
      const name = typedName(form);
      const hasPassword = form.text("certificate") === undefined;
      const colon =
        hasPassword && name.includes(":")
          ? "No colon: clients put one between name and password."
          : undefined;
      const unused = form.text("password")
        ? { password: "Leave this empty for a user with a certificate only." }
        : {};
      const problems = {
        name: nameProblem(name, services.rights.users(call)) ?? colon,
        ...(hasPassword ? passwordProblems(form) : unused),
      };
      if (hasProblems(problems)) return again(addContent(request, { form, problems }));
      const command = await addUser(request, name, hasPassword ? form.text("password") : undefined);
      return done(userHref(name), `User ${name} added`, command);
    },
  },
  {
    ...forRoot,
    path: "/user/grant",
    async run(request) {
      const user = userOf(request, request.form.text("name"));
      const role = request.form.text("role") ?? "";
      if (role === "") return again(userContent(request, user, { problems: { role: "Choose a role." } }));
      return done(
        userHref(user.name),
        `${user.name} has the role ${role}`,
        await grantRole(request, user.name, role),
      );
    },
  },
  {
    ...forRoot,
    path: "/user/revoke",
    async run(request) {
      const { form, services, call } = request;
      const { name } = userOf(request, form.text("name"));
      const role = form.text("role") ?? "";
      await services.auth.userRevokeRole(create(AuthUserRevokeRoleRequestSchema, { name, role }), call);
      const to = services.rights.of(call).root ? userHref(name) : "/ui/account";
      return done(to, `${name} lost the role ${role}`, ctl(request, "user revoke-role", name, role));
    },
  },
  {
    ...forRoot,
    path: "/user/password",
    async run(request) {
      const { form, services, call } = request;
      const user = userOf(request, form.text("name"));
      const { name } = user;
      if (!user.hasPassword) throw new Problem("conflict", "This user logs in with a certificate only.");
      const problems = passwordProblems(form);
      if (hasProblems(problems)) return again(userContent(request, user, { problems }));
      const password = form.text("password")!;
      await services.auth.userChangePassword(
        create(AuthUserChangePasswordRequestSchema, { name, password }),
        call,
      );
      const isOwn = call.caller.kind === "user" && call.caller.user === name;
      return {
        ...done(userHref(name), `Password of ${name} changed`, ctl(request, "user passwd", name)),
        signIn: isOwn ? name : undefined,
      };
    },
  },
  {
    ...forRoot,
    path: "/user/delete",
    async run(request) {
      const { name } = userOf(request, request.form.text("name"));
      await request.services.auth.userDelete(create(AuthUserDeleteRequestSchema, { name }), request.call);
      return done("/ui/users", `User ${name} deleted`, ctl(request, "user delete", name));
    },
  },
];
