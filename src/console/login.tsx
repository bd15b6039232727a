/** @jsxImportSource #console */
/** The login page. It asks for the admin token or, while authentication is on, for a user and password. */
import { ownCall } from "../api/plain-call";
import type { Problem } from "../api/http/problem";
import { NoticeBox } from "./components/boxes";
import { Button } from "./components/button";
import { ClusterName } from "./components/cluster-name";
import { Field, Form, TextInput } from "./components/form";
import type { Page, PageContent, PageRequest } from "./page";

export const loginPath = "/login";

/** Renders the login page. After a failed login, `problem` says what was wrong. */
export function loginPage(request: PageRequest, to: string, user = "", problem?: Problem): PageContent {
  const { needsUser } = request;
  const view = request.services.status.view(ownCall);
  const self = view.members.find(({ id }) => id === view.self);
  return {
    title: "Sign in",
    status: problem?.status ?? 200,
    body: (
      <Form request={request} action={loginPath} class="narrow sign-in">
        {request.query.has("pending") && (
          <NoticeBox tone="warn" title="Signed out on this member only">
            <p>The session cookie remains valid on other members until the cluster accepts writes again.</p>
          </NoticeBox>
        )}
        <p class="muted">
          Cluster <ClusterName of={view} />, member {self?.name}
        </p>
        <input type="hidden" name="to" value={to} />
        {needsUser && (
          <Field
            label="User"
            for="user"
            help={request.hasAdminToken ? "Leave empty to sign in with the admin token." : undefined}
          >
            <TextInput
              id="user"
              name="user"
              value={user}
              width={36}
              autocomplete="username"
              autofocus={user === ""}
            />
          </Field>
        )}
        <Field
          label={needsUser ? "Password" : "Admin token"}
          for="token"
          help={
            needsUser ? undefined : (
              <>
                The contents of the server's <code class="nowrap">--admin-token-file</code>.
              </>
            )
          }
          problem={problem?.message}
        >
          <TextInput
            id="token"
            name="token"
            type="password"
            width={36}
            autocomplete="current-password"
            required={!needsUser}
            autofocus={!needsUser || user !== ""}
            invalid={problem !== undefined}
          />
        </Field>
        <Button kind="primary">Sign in</Button>
      </Form>
    ),
  };
}

export const login: Page = {
  path: loginPath,
  section: "overview",
  permission: "open",
  render: (request) => loginPage(request, request.query.text("to") ?? "/ui/"),
};
