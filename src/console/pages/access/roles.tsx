/** @jsxImportSource #console */
/** The list of roles, and the page of one role with its permissions. */
import { create } from "@bufbuild/protobuf";
import { emptyBytes } from "../../../base/bytes";
import {
  AuthRoleAddRequestSchema,
  AuthRoleDeleteRequestSchema,
  AuthRoleGrantPermissionRequestSchema,
  AuthRoleRevokePermissionRequestSchema,
} from "../../../proto/gen/etcd/rpc_pb";
import type { Keys, RoleView, UserView } from "../../../service/auth/rights";
import { Problem } from "../../../transport/http/problem";
import { Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Field, Form, Select } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { Table } from "../../components/table";
import type { Html } from "../../html";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { plainText } from "../../words";
import { etcdctl } from "../keys/commands";
import { base64Url } from "../keys/list-url";
import {
  again,
  asEtcdctl,
  ctl,
  deletionContent,
  done,
  filtered,
  Hidden,
  nameProblem,
  Names,
  NewName,
  noSlips,
  RevokeCommands,
  roleHref,
  type Slips,
  trails,
  typedName,
  userHref,
} from "./parts";
import { accesses, accessWords, KeysFields, keysOf, keysText, KeysWords, scopeOf } from "./permissions";

const forRoot = { section: "roles", permission: "root" } as const;
const trail = trails.role;
const listedPermissionsMax = 5;

/** Lists all roles. "root" is always included, because it can be granted even if it was never created. */
export function rolesOf({ services, call }: PageRequest): RoleView[] {
  return [
    ...services.rights.roles(call).filter(({ name }) => name !== "root"),
    { name: "root", permissions: [] },
  ];
}

function roleOf(request: PageRequest, name = ""): RoleView {
  const role = rolesOf(request).find((one) => one.name === name);
  if (role !== undefined) return role;
  throw new Problem("not-found", `There is no role ${plainText(name)}.`, {
    fix: "Choose one from the roles.",
  });
}

function Holders({ role, users }: { readonly role: string; readonly users: readonly UserView[] }): Html {
  return (
    <Names of={users.filter(({ roles }) => roles.includes(role)).map(({ name }) => name)} href={userHref} />
  );
}

function Summary({ name, permissions }: RoleView): Html {
  if (name === "root") return <>do everything</>;
  if (permissions.length === 0) return <span class="muted">do nothing yet</span>;
  const more = permissions.length - listedPermissionsMax;
  return (
    <>
      {permissions.slice(0, listedPermissionsMax).map((permission) => (
        <div>
          {accessWords(permission.permType)} <KeysWords of={permission} />
        </div>
      ))}
      {more > 0 && <span class="muted">{`and ${more} more`}</span>}
    </>
  );
}

function listContent(request: PageRequest, { form, problems } = noSlips): PageContent {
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
            empty="No role has such a name."
            columns={[
              { head: "Role", names: true, cell: ({ name }) => <Names of={[name]} href={roleHref} /> },
              { head: "May", cell: Summary },
              { head: "Users", cell: ({ name }) => <Holders role={name} users={users} /> },
            ]}
          />
        </div>
        <Section
          title="New role"
          lead="A role permits reading or writing keys. Users may do what one of their roles permits."
        >
          <Form request={request} action="/roles" inPlace id="new-role" class="inline fields">
            <NewName form={form} problems={problems} />
            <Button kind="primary" icon="plus">
              Add role
            </Button>
          </Form>
          <FormCommand
            form="new-role"
            action="/roles"
            of={asEtcdctl(ctl(request, "role add", typedName(form) || "NAME"))}
          />
        </Section>
      </>
    ),
  };
}

function roleContent(
  request: PageRequest,
  { name, permissions }: RoleView,
  { form, problems } = noSlips,
): PageContent {
  const holders = (
    <Section title="Users with this role">
      <Holders role={name} users={request.services.rights.users(request.call)} />
    </Section>
  );
  if (name === "root") {
    const lead = <p>It permits everything: all keys, users, members, snapshots and maintenance.</p>;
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
            empty="It permits nothing yet."
            columns={[
              { head: "Keys", names: true, cell: (permission) => <KeysWords of={permission} /> },
              { head: "May", cell: ({ permType }) => accessWords(permType) },
              { head: "Actions", bare: true, headContent: <span class="unseen">Actions</span>, cell: revoke },
            ]}
          />
          <RevokeCommands
            of={permissions.map((keys) => permissionCommand(request, "revoke", [name], keys))}
          />
        </div>
        <Section
          title="New permission"
          lead="It applies at once, and replaces one for exactly the same keys."
        >
          <Form request={request} action="/role/grant" inPlace id="grant" class="inline fields">
            <Hidden fields={{ name }} />
            <Field label="Access" for="access">
              <Select id="access" name="access" value={form?.text("access")} options={accesses} />
            </Field>
            <KeysFields given={form} problems={problems} scope="prefix" />
            <Button kind="primary">Grant permission</Button>
          </Form>
          <FormCommand form="grant" action="/role/grant" of={asEtcdctl(grantCommand(request, name, form))} />
        </Section>
        {holders}
      </>
    ),
  };
}

function permissionCommand(
  { origin }: PageRequest,
  verb: string,
  words: readonly string[],
  keys: Keys,
): string | undefined {
  const scope = scopeOf(keys);
  const flag = { key: "", range: "", all: " --prefix", prefix: " --prefix", from: " --from-key" }[scope];
  const bounds = scope === "range" ? [keys.key, keys.rangeEnd] : [scope === "all" ? emptyBytes : keys.key];
  return etcdctl(
    origin,
    `role ${verb}-permission${flag} --`,
    ...words.map((word) => Buffer.from(word)),
    ...bounds,
  )?.text;
}

/** The etcdctl equivalent of the grant form. It uses the placeholders KEY and END until the form has a valid range. */
function grantCommand(request: PageRequest, role: string, form: Slips["form"]): string | undefined {
  const words = [role, form?.text("access") ?? "read"];
  const keys = form && keysOf(form).keys;
  if (keys !== undefined) return permissionCommand(request, "grant", words, keys);
  const scope = form?.text("scope") ?? "prefix";
  const command = `role grant-permission${scope === "prefix" ? " --prefix" : ""}`;
  return ctl(request, command, ...words, "KEY", ...(scope === "range" ? ["END"] : []));
}

export const rolePages: readonly Page[] = [
  { ...forRoot, path: "/roles", render: (request) => listContent(request) },
  {
    ...forRoot,
    path: "/role",
    render: (request) => roleContent(request, roleOf(request, request.query.text("name"))),
  },
  {
    ...forRoot,
    path: "/role/delete",
    render(request) {
      const { name } = roleOf(request, request.query.text("name"));
      return deletionContent(
        request,
        "role",
        name,
        <>
          <p>
            Its users lose its permissions at once, and their watches that need them end. No key is deleted.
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
  commandAction({ ...forRoot, path: "/roles" }, (request) =>
    listContent(request, { ...noSlips, form: request.form }),
  ),
  commandAction({ ...forRoot, path: "/role/grant" }, (request) =>
    roleContent(request, roleOf(request, request.form.text("name")), { ...noSlips, form: request.form }),
  ),
  {
    ...forRoot,
    path: "/roles",
    async run(request) {
      const { form, services, call } = request;
      const name = typedName(form);
      const problem = nameProblem(name, rolesOf(request));
      if (problem !== undefined) return again(listContent(request, { form, problems: { name: problem } }));
      await services.auth.roleAdd(create(AuthRoleAddRequestSchema, { name }), call);
      return done(roleHref(name), `Role ${name} added`, ctl(request, "role add", name));
    },
  },
  {
    ...forRoot,
    path: "/role/grant",
    async run(request) {
      const { form, services, call } = request;
      const role = roleOf(request, form.text("name"));
      const { name } = role;
      const access = accesses.find(({ value }) => value === form.text("access"));
      if (access === undefined)
        throw new Problem("bad-parameter", "access has to be read, write or readwrite.");
      const { keys, problems } = keysOf(form);
      if (keys === undefined) return again(roleContent(request, role, { form, problems }));
      const perm = { ...keys, permType: access.type };
      await services.auth.roleGrantPermission(
        create(AuthRoleGrantPermissionRequestSchema, { name, perm }),
        call,
      );
      const command = grantCommand(request, name, form);
      return done(roleHref(name), `Role ${name} may ${access.text} ${keysText(keys)}`, command);
    },
  },
  {
    ...forRoot,
    path: "/role/revoke",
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
      return done(roleHref(role), `Role ${role} lost its permission for ${keysText(keys)}`, command);
    },
  },
  {
    ...forRoot,
    path: "/role/delete",
    async run(request) {
      const role = roleOf(request, request.form.text("name")).name;
      await request.services.auth.roleDelete(create(AuthRoleDeleteRequestSchema, { role }), request.call);
      return done("/ui/roles", `Role ${role} deleted`, ctl(request, "role delete", role));
    },
  },
];
