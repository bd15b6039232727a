/** @jsxImportSource #console */
/** The wizard that enables authentication without locking anybody out. Also handles disabling it. */
import { create } from "@bufbuild/protobuf";
import { afterEffect } from "../../../base/errors";
import { AuthDisableRequestSchema, AuthEnableRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { Empty, NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Form } from "../../components/form";
import { Step } from "../../components/steps";
import { TextField } from "../../components/text-field";
import { Commands } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { lockedOutClients } from "./locked-out";
import {
  again,
  asEtcdctl,
  Confirmation,
  ctl,
  done,
  hasProblems,
  NewPassword,
  noSlips,
  passwordProblems,
  passwordVariable,
  type Slips,
  userHref,
} from "./parts";
import { addCommand, addUser, grantRole, trail, UsersTable } from "./users";

const forRoot = { section: "users", permission: "root" } as const;

async function enableContent(request: PageRequest, { form, problems } = noSlips): Promise<PageContent> {
  const { services, call } = request;
  const title = "Turn on authentication";
  if (request.needsUser) return { title, trail, body: <Empty title="Authentication is on already." /> };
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
        <Step number={1} title="Give each client a user">
          <p class="muted">
            Clients without one will be rejected. Give them user and password now: etcd's client works with
            them while authentication is off.
          </p>
          {await lockedOutClients(request)}
          <UsersTable users={users} empty="No users yet: only root will get in." />
          <div class="actions">
            <LinkButton href="/ui/users/add" icon="plus">
              Add user
            </LinkButton>
            <LinkButton href="/ui/roles" icon="plus">
              Add role
            </LinkButton>
          </div>
        </Step>
        <Step number={2} title="Make sure that you get in">
          <RootFields request={request} problems={problems} />
          <p class="muted">
            {request.hasAdminToken ? (
              "If the password gets lost, the admin token of this member still acts as root."
            ) : (
              <>
                If the password gets lost, restart a member with{" "}
                <code class="nowrap">--admin-token-file</code>: that token acts as root.
              </>
            )}
          </p>
        </Step>
        <Step number={3} title="Turn it on">
          <p class="muted">
            It applies to all members at once. Open watches end, and their clients have to open them again.
            You stay signed in as root, and can turn it off again.
          </p>
          <div class="field">
            <Checkbox name="ready" required checked={form?.text("ready") !== undefined}>
              Every client that has to go on has a user with a role
            </Checkbox>
            {problems["ready"] !== undefined && <p class="problem">{problems["ready"]}</p>}
          </div>
          <div class="actions">
            <Button kind="primary" reason={isUnproven ? "root has no password" : undefined}>
              {title}
            </Button>
          </div>
          {!isUnproven && <Commands of={asEtcdctl(commands.join("\n"))} />}
        </Step>
      </Form>
    ),
  };
}

function RootFields({ request, problems }: Slips & { readonly request: PageRequest }): Html {
  const root = request.services.rights.user("root", request.call);
  if (root === undefined) return <NewPassword label="Password for the new user root" problems={problems} />;
  if (root.hasPassword) {
    const help = <a href={userHref("root")}>Set another one</a>;
    return (
      <TextField
        label="Password of root"
        name="password"
        type="password"
        autocomplete="current-password"
        help={help}
        problem={problems["password"]}
      />
    );
  }
  return (
    <NoticeBox tone="warn" title="root has no password, so this page cannot check that you get in">
      <p>
        <a href={userHref("root")}>Delete root</a> and come back to give it one. Or, if you have a certificate
        of root and the members run with <code class="nowrap">--client-cert-auth</code>:
      </p>
      <Commands title="" of={asEtcdctl(ctl(request, "auth enable"))} />
    </NoticeBox>
  );
}

async function enable(request: PostRequest): Promise<Outcome> {
  const { form, services, call } = request;
  if (request.needsUser) return again(await enableContent(request));
  const root = services.rights.user("root", call);
  const password = form.text("password") ?? "";
  const isWrong = root !== undefined && !(await services.rights.hasPassword("root", password, call));
  const problems = {
    ...(root === undefined && passwordProblems(form)),
    ...(isWrong && { password: "This is not the password of root." }),
    ...(form.text("ready") === undefined && { ready: "Confirm this first." }),
  };
  if (hasProblems(problems)) return again(await enableContent(request, { form, problems }));
  const commands: string[] = [];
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
  const text = root === undefined ? "User root added, authentication turned on" : "Authentication turned on";
  return { ...done("/ui/users", text, ...commands), signIn: "root" };
}

function disableContent(request: PageRequest, problem?: string): PageContent {
  const title = "Turn off authentication";
  if (!request.needsUser) return { title, trail, body: <Empty title="Authentication is off already." /> };
  return {
    title,
    trail,
    body: (
      <Confirmation
        request={request}
        action="/users/disable"
        verb={title}
        back="/ui/users"
        command={ctl(request, "auth disable")}
      >
        <p>Whoever reaches a member may then read and write everything. Users and roles are kept.</p>
        <p>{`All sessions end. This console will ${request.hasAdminToken ? "ask for the admin token" : "only answer on the member's own machine"}.`}</p>
        <TextField label="Type “off” to confirm" name="confirm" mono width={12} required problem={problem} />
      </Confirmation>
    ),
  };
}

async function disable(request: PostRequest): Promise<Outcome> {
  if (request.form.text("confirm")?.trim() !== "off")
    return again(disableContent(request, "Type the word off. Nothing was changed."));
  await request.services.auth.authDisable(create(AuthDisableRequestSchema), request.call);
  return done("/ui/users", "Authentication turned off", ctl(request, "auth disable"));
}

export const wizardPages: readonly Page[] = [
  { ...forRoot, path: "/users/enable", render: (request) => enableContent(request) },
  { ...forRoot, path: "/users/disable", render: (request) => disableContent(request) },
];

export const wizardActions: readonly Action[] = [
  { ...forRoot, path: "/users/enable", run: enable },
  { ...forRoot, path: "/users/disable", run: disable },
];
