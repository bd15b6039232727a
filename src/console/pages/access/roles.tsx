/** @jsxImportSource #console */
/** The list of roles, and the page of one role with its permissions. */
import { create } from "@bufbuild/protobuf";
import { countOf } from "../../../base/text/format";
import {
  AuthRoleAddRequestSchema,
  AuthRoleDeleteRequestSchema,
  AuthRoleRevokePermissionRequestSchema,
} from "../../../proto/gen/etcd/rpc_pb";
import { grantPermission } from "../../../service/grant-permission";
import type { Keys } from "../../../service/auth/permission-scope";
import type { RoleView, UserView } from "../../../service/auth/rights";
import { Problem } from "../../../api/http/problem";
import { Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Form, Hidden, SelectField } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { actionsColumn, Table } from "../../components/table";
import { Commands } from "../../components/values";
import type { Form as PostedForm } from "../../form";
import type { Html } from "../../html";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { checkFields, FieldProblem } from "../../refusal";
import { plainText } from "../../words";
import { base64Url } from "../keys/list-url";
import {
  asCommands,
  ctl,
  deletionContent,
  done,
  filtered,
  nameProblem,
  Names,
  NewName,
  RevokeCommands,
  roleHref,
  trails,
  typedName,
  userHref,
} from "./parts";
import { accesses, accessWords, KeysFields, keysArguments, keysOf, keysText, KeysWords } from "./permissions";

const forRoot = { section: "roles", permission: "root" } as const;
const trail = trails.role;
const listedPermissionsMax = 5;

export function rolesOf({ services, call }: PageRequest): RoleView[] {
  return services.rights.roles(call);
}

function roleOf(request: PageRequest, name = ""): RoleView {
  const role = rolesOf(request).find((one) => one.name === name);
  if (role !== undefined) return role;
  throw new Problem("not-found", `Role "${plainText(name)}" not found.`, {
    fix: "Select a role from the list of roles.",
  });
}

function Holders({ role, users }: { readonly role: string; readonly users: readonly UserView[] }): Html {
  return (
    <Names of={users.filter(({ roles }) => roles.includes(role)).map(({ name }) => name)} href={userHref} />
  );
}

function Summary({ name, permissions }: RoleView): Html {
  if (name === "root") return <>Full access</>;
  if (permissions.length === 0) return <span class="muted">None</span>;
  const more = permissions.length - listedPermissionsMax;
  return (
    <>
      {permissions.slice(0, listedPermissionsMax).map((permission) => (
        <div>
          {accessWords(permission.permType)} <KeysWords of={permission} />
        </div>
      ))}
      {more > 0 && <span class="muted">{`and ${countOf(more)} more`}</span>}
    </>
  );
}

function listContent(request: PageRequest, form?: PostedForm): PageContent {
  const users = request.services.rights.users(request.call);
  const { rows, filter } = filtered(request, "/roles", rolesOf(request));
  return {
    title: "Roles",
    actions: <LinkButton href="/ui/users/test">Test a permission</LinkButton>,
    body: (
      <>
        <div class="stack">
          {filter}
          <Table
            caption="Roles"
            class="access-table"
            rows={rows}
            rowHref={({ name }) => roleHref(name)}
            empty="No matching roles."
            columns={[
              { head: "Role", names: true, cell: ({ name }) => <Names of={[name]} href={roleHref} /> },
              { head: "Permissions", cell: Summary },
              { head: "Users", cell: ({ name }) => <Holders role={name} users={users} /> },
            ]}
          />
          <Commands of={asCommands(ctl(request, "role list"))} />
        </div>
        {request.maySubmit("/ui/roles") && (
          <Section
            title="New role"
            lead="A role grants read or write access to keys. Users have the combined permissions of their roles."
          >
            <Form request={request} action="/roles" inPlace id="new-role" class="inline fields">
              <NewName form={form} />
              <Button kind="primary" icon="plus">
                Add role
              </Button>
            </Form>
            <FormCommand
              form="new-role"
              action="/roles"
              of={asCommands(ctl(request, "role add", typedName(form) || "NAME"))}
            />
          </Section>
        )}
      </>
    ),
  };
}

function roleContent(request: PageRequest, { name, permissions }: RoleView, form?: PostedForm): PageContent {
  const holders = (
    <Section title="Users with this role">
      <Holders role={name} users={request.services.rights.users(request.call)} />
    </Section>
  );
  if (name === "root") {
    const lead = (
      <p>This built-in role grants full access to keys, users, members, snapshots and maintenance.</p>
    );
    return { title: name, trail, body: <>{[lead, holders]}</> };
  }
  const revoke = (keys: Keys): Html => (
    <Form request={request} action="/role/revoke" class="bare row-form">
      <Hidden fields={{ name, key: base64Url(keys.key), end: base64Url(keys.rangeEnd) }} />
      <Button label={`Revoke ${keysText(keys)}`}>Revoke</Button>
    </Form>
  );
  return {
    title: plainText(name),
    trail,
    actions: (
      <LinkButton href={address("/ui/role/delete", { name })} icon="trash-2">
        Delete role
      </LinkButton>
    ),
    body: (
      <>
        <div class="stack">
          <Table
            caption="Permissions"
            class="access-table"
            rows={permissions}
            empty="This role has no permissions."
            columns={[
              { head: "Keys", names: true, cell: (permission) => <KeysWords of={permission} /> },
              { head: "Access", cell: ({ permType }) => accessWords(permType) },
              actionsColumn(revoke),
            ]}
          />
          <Commands of={asCommands(ctl(request, "role get", name))} />
          {request.maySubmit("/ui/role/revoke") && (
            <RevokeCommands
              of={permissions.map((keys) => permissionCommand(request, "revoke", [name], keys))}
            />
          )}
        </div>
        {request.maySubmit("/ui/role/grant") && (
          <Section
            title="New permission"
            lead="Takes effect immediately, and replaces any existing permission for the same keys."
          >
            <Form request={request} action="/role/grant" inPlace id="grant" class="inline fields">
              <Hidden fields={{ name }} />
              <SelectField label="Access" name="access" value={form?.text("access")} options={accesses} />
              <KeysFields given={form} scope="prefix" />
              <Button kind="primary">Grant permission</Button>
            </Form>
            <FormCommand
              form="grant"
              action="/role/grant"
              of={asCommands(grantCommand(request, name, form))}
            />
          </Section>
        )}
        {holders}
      </>
    ),
  };
}

function permissionCommand(
  request: PageRequest,
  verb: string,
  words: readonly string[],
  keys: Keys,
): string | undefined {
  const { flag, bounds } = keysArguments(keys);
  return ctl(request, `role ${verb}-permission${flag}`, ...words, ...bounds);
}

/** The CLI equivalent of the grant form. It uses the placeholders KEY and END until the form has a valid range. */
function grantCommand(request: PageRequest, role: string, form: PostedForm | undefined): string | undefined {
  const words = [role, form?.text("access") ?? "read"];
  const keys = form && keysOf(form).keys;
  if (keys !== undefined) return permissionCommand(request, "grant", words, keys);
  const scope = form?.text("scope") ?? "prefix";
  const command = `role grant-permission${scope === "prefix" ? " --prefix" : ""}`;
  return ctl(request, command, ...words, "KEY", ...(scope === "range" ? ["END"] : []));
}

export const rolePages: readonly Page[] = [
  { ...forRoot, path: "/roles", memory: "large", render: (request) => listContent(request) },
  {
    ...forRoot,
    path: "/role",
    memory: "large",
    render: (request) => roleContent(request, roleOf(request, request.query.text("name"))),
  },
  {
    ...forRoot,
    path: "/role/delete",
    memory: "small",
    changes: "users",
    render(request) {
      const { name } = roleOf(request, request.query.text("name"));
      return deletionContent(
        request,
        "role",
        name,
        <>
          <p>
            Users with this role lose its permissions immediately, and watches that depend on them are
            canceled. No keys are deleted.
          </p>
          <p>
            Users: <Holders role={name} users={request.services.rights.users(request.call)} />
          </p>
        </>,
      );
    },
  },
];

export const roleActions: readonly Action[] = [
  commandAction({ ...forRoot, path: "/roles" }, (request) => listContent(request, request.form)),
  commandAction({ ...forRoot, path: "/role/grant" }, (request) =>
    roleContent(request, roleOf(request, request.form.text("name")), request.form),
  ),
  {
    ...forRoot,
    path: "/roles",
    memory: "small",
    changes: "users",
    async run(request) {
      const { form, services, call } = request;
      const name = typedName(form);
      checkFields({ name: nameProblem(name, rolesOf(request)) });
      await services.auth.roleAdd(create(AuthRoleAddRequestSchema, { name }), call);
      return done(roleHref(name), `Role ${name} added`, ctl(request, "role add", name));
    },
  },
  {
    ...forRoot,
    path: "/role/grant",
    memory: "small",
    changes: "users",
    async run(request) {
      const { form, services, call } = request;
      const { name } = roleOf(request, form.text("name"));
      const access = accesses.find(({ value }) => value === form.text("access"));
      if (access === undefined)
        throw new Problem("bad-parameter", 'The field "access" must be read, write or readwrite.');
      const { keys, problems } = keysOf(form);
      if (keys === undefined) throw new FieldProblem(problems);
      const warning = await grantPermission(services, name, { ...keys, permType: access.type }, call);
      const text = `Role ${name} can now ${access.text} ${keysText(keys)}`;
      const outcome = done(roleHref(name), text, grantCommand(request, name, form));
      if (warning === undefined) return outcome;
      const body = (
        <>
          <p>{plainText(warning)}</p>
          {outcome.notice.body}
        </>
      );
      return { ...outcome, notice: { ...outcome.notice, tone: "warn", body } };
    },
  },
  {
    ...forRoot,
    path: "/role/revoke",
    memory: "small",
    changes: "users",
    async run(request) {
      const { form, services, call } = request;
      const role = roleOf(request, form.text("name")).name;
      const bytes = (field: string) => Buffer.from(form.text(field) ?? "", "base64url");
      const keys = { key: bytes("key"), rangeEnd: bytes("end") };
      await services.auth.roleRevokePermission(
        create(AuthRoleRevokePermissionRequestSchema, { role, ...keys }),
        call,
      );
      const command = permissionCommand(request, "revoke", [role], keys);
      return done(roleHref(role), `Permission for ${keysText(keys)} revoked from role ${role}`, command);
    },
  },
  {
    ...forRoot,
    path: "/role/delete",
    memory: "small",
    changes: "users",
    async run(request) {
      const role = roleOf(request, request.form.text("name")).name;
      await request.services.auth.roleDelete(create(AuthRoleDeleteRequestSchema, { role }), request.call);
      return done("/ui/roles", `Role ${role} deleted`, ctl(request, "role delete", role));
    },
  },
];
