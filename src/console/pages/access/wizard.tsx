/** @jsxImportSource #console */
/** The wizard that enables authentication without locking anybody out. Also handles disabling it. */
import { create } from "@bufbuild/protobuf";
import { Problem } from "../../../api/http/problem";
import { afterEffect } from "../../../base/errors";
import { AuthDisableRequestSchema, AuthEnableRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { Empty, NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Form, TextField } from "../../components/form";
import { Step } from "../../components/steps";
import { Commands } from "../../components/values";
import { Confirmed } from "../../components/confirmed";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { checkFields, fieldProblem } from "../../refusal";
import { lockedOutClients } from "./locked-out";
import { asCommands, ctl, done, NewPassword, passwordProblems, passwordVariable, userHref } from "./parts";
import { addCommand, addUser, grantRole, trail, UsersTable } from "./users";

const forRoot = { section: "users", permission: "root" } as const;

async function enableContent(request: PageRequest): Promise<PageContent> {
  const { services, call } = request;
  const title = "Enable authentication";
  if (request.needsUser) return { title, trail, body: <Empty title="Authentication is already enabled." /> };
  const users = services.rights.users(call).filter(({ name }) => name !== "root");
  const root = services.rights.user("root", call);
  const isUnproven = root?.hasPassword === false;
  const commands = [
    ...(root === undefined ? [addCommand(request, "root")] : []),
    ...(root?.roles.includes("root") === true ? [] : [ctl(request, "user grant-role", "root", "root")]),
    ctl(request, "auth enable"),
  ];
  return {
    title,
    trail,
    body: (
      <Form request={request} action="/users/enable" class="bare narrow-page">
        <Step number={1} title="Create a user for each client">
          <p class="muted">
            Clients without credentials will be rejected. You can configure the credentials now: an etcd
            client that sends credentials also works while authentication is disabled.
          </p>
          {await lockedOutClients(request)}
          <UsersTable users={users} empty="No users yet. Only root will have access." />
          <div class="actions">
            <LinkButton href="/ui/users/add" icon="plus">
              Add user
            </LinkButton>
            <LinkButton href="/ui/roles" icon="plus">
              Add role
            </LinkButton>
          </div>
        </Step>
        <Step number={2} title="Set up root access">
          <RootFields request={request} />
          <p class="muted">
            {request.hasAdminToken ? (
              "If you lose the password, this member's admin token still provides root access."
            ) : (
              <>
                If you lose the password, restart a member with <code class="nowrap">--admin-token-file</code>
                . The admin token provides root access.
              </>
            )}
          </p>
        </Step>
        <Step number={3} title="Confirm">
          <p class="muted">
            Authentication takes effect immediately on all members. Open watches are canceled, and clients
            must re-create them. You will be signed in as root, and can disable authentication later.
          </p>
          <div class="field">
            <Checkbox name="ready" required>
              Every client that requires access has a user with a role
            </Checkbox>
          </div>
          <div class="actions">
            <Button kind="primary" reason={isUnproven ? "root has no password" : undefined}>
              {title}
            </Button>
          </div>
          {!isUnproven && <Commands of={asCommands(commands.join("\n"))} />}
        </Step>
      </Form>
    ),
  };
}

function RootFields({ request }: { readonly request: PageRequest }): Html {
  const root = request.services.rights.user("root", request.call);
  if (root === undefined) return <NewPassword label="Password for the new root user" />;
  if (root.hasPassword) {
    const help = <a href={userHref("root")}>Change the root password</a>;
    return (
      <TextField
        label="Root password"
        name="password"
        type="password"
        autocomplete="current-password"
        help={help}
      />
    );
  }
  return (
    <NoticeBox tone="warn" title="The root user has no password, so your access cannot be verified">
      <p>
        <a href={userHref("root")}>Delete the root user</a>, then return to this page to re-create it with a
        password. Alternatively, if you have a client certificate for root and the members run with{" "}
        <code class="nowrap">--client-cert-auth</code>, run:
      </p>
      <Commands title="" of={asCommands(ctl(request, "auth enable"))} />
    </NoticeBox>
  );
}

async function enable(request: PostRequest): Promise<Outcome> {
  const { form, services, call } = request;
  if (request.needsUser) throw new Problem("conflict", "Authentication is already enabled.");
  const root = services.rights.user("root", call);
  const password = form.text("password") ?? "";
  const isWrong = root !== undefined && !(await services.rights.hasPassword("root", password, call));
  checkFields({
    ...(root === undefined && passwordProblems(form)),
    ...(isWrong && { password: "Incorrect root password." }),
    ...(form.text("ready") === undefined && { ready: "Select this checkbox to continue." }),
  });
  const commands: (string | undefined)[] = [];
  try {
    if (root === undefined) commands.push(await addUser(request, "root", password));
    if (root?.roles.includes("root") !== true) commands.push(await grantRole(request, "root", "root"));
    await services.auth.authEnable(create(AuthEnableRequestSchema), call);
  } catch (error) {
    throw commands.length > 0 ? afterEffect(error) : error;
  }
  commands.push(
    ctl(request, "auth enable"),
    `export ETCDCTL_USER=root ETCDCTL_PASSWORD=${passwordVariable("root")}`,
  );
  const text = root === undefined ? "User root added and authentication enabled" : "Authentication enabled";
  return { ...done("/ui/users", text, ...commands), signIn: "root" };
}

function disableContent(request: PageRequest): PageContent {
  const title = "Disable authentication";
  if (!request.needsUser)
    return { title, trail, body: <Empty title="Authentication is already disabled." /> };
  if (request.services.auth.isRequired)
    return { title, trail, body: <Empty title="Authentication cannot be disabled in secure mode." /> };
  return {
    title,
    trail,
    body: (
      <Confirmed
        request={request}
        action="/users/disable"
        verb={title}
        back="/ui/users"
        danger
        commands={asCommands(ctl(request, "auth disable"))}
      >
        <p>
          Any client that can connect to a member will be able to read and write all keys. Users and roles are
          retained.
        </p>
        <p>{`All users will be signed out. The console will ${request.hasAdminToken ? "require the admin token" : "accept only local connections"}.`}</p>
        <TextField label="Type “off” to confirm" name="confirm" mono width={12} required />
      </Confirmed>
    ),
  };
}

async function disable(request: PostRequest): Promise<Outcome> {
  if (request.form.text("confirm")?.trim() !== "off")
    throw fieldProblem("confirm", "Type “off” to confirm. No changes were made.");
  await request.services.auth.authDisable(create(AuthDisableRequestSchema), request.call);
  return done("/ui/users", "Authentication disabled", ctl(request, "auth disable"));
}

export const wizardPages: readonly Page[] = [
  {
    ...forRoot,
    path: "/users/enable",
    memory: "small",
    changes: "root",
    render: enableContent,
  },
  {
    ...forRoot,
    path: "/users/disable",
    memory: "small",
    changes: "root",
    render: disableContent,
  },
];

export const wizardActions: readonly Action[] = [
  { ...forRoot, path: "/users/enable", memory: "small", changes: "root", run: enable },
  { ...forRoot, path: "/users/disable", memory: "small", changes: "root", run: disable },
];
