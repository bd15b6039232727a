/** @jsxImportSource #console */
/** The login page. It asks for the admin token or, while authentication is on, for a user and password. */
import { ownCall } from "../api/plain-call";
import type { Problem } from "../api/http/problem";
import { NoticeBox } from "./components/boxes";
import { Button, LinkButton } from "./components/button";
import { ClusterName } from "./components/cluster-name";
import { Form, TextField } from "./components/form";
import type { Html } from "./html";
import type { Notice } from "./notices";
import type { Page, PageContent, PageRequest } from "./page";
import { address } from "./query";
import { plainText } from "./words";

export const loginPath = "/login";

/** The URL of the sign-in page, which redirects to `to` afterward. */
export function loginHref(to: string, hasEnded: boolean): string {
  return address(`/ui${loginPath}`, { to, ended: hasEnded });
}

/** The result of an action that has ended its own session. */
export function lastContent({ text, body }: Notice): PageContent {
  return {
    title: text,
    body: (
      <div class="stack narrow-page">
        <p>This change has ended your session.</p>
        {body}
        <div>
          <LinkButton href={`/ui${loginPath}`} kind="primary">
            Sign in again
          </LinkButton>
        </div>
      </div>
    ),
  };
}

/** What was wrong with the last attempt. */
interface Failure {
  readonly user?: string;
  readonly problem?: Problem;
  readonly providerProblem?: Problem;
}

function WhySignedOut({ query }: Pick<PageRequest, "query">): Html {
  return (
    <>
      {query.has("ended") && (
        <NoticeBox tone="warn" title="Your session has ended">
          <p>Sign in to return to your page.</p>
        </NoticeBox>
      )}
      {query.has("pending") && (
        <NoticeBox tone="warn" title="Signed out on this member only">
          <p>The session cookie remains valid on other members until the cluster accepts writes again.</p>
        </NoticeBox>
      )}
    </>
  );
}

export function loginPage(
  request: PageRequest,
  to: string,
  { user = "", problem, providerProblem }: Failure = {},
): PageContent {
  const { needsUser } = request;
  const issuers = needsUser
    ? request.services.issuers.list.filter(({ clientId }) => clientId !== undefined)
    : [];
  const view = request.services.status.view(ownCall);
  const self = view.members.find(({ id }) => id === view.self);
  return {
    title: "Sign in",
    status: (problem ?? providerProblem)?.status ?? 200,
    body: (
      <Form request={request} action={loginPath} class="narrow sign-in">
        <WhySignedOut query={request.query} />
        {/* During an outage, a visitor learns only what /readyz says. */}
        {view.leader === undefined ? (
          <NoticeBox tone="bad" title="This member cannot reach a leader">
            <p>Sign in to see what is known and what to do.</p>
          </NoticeBox>
        ) : (
          <p class="muted">
            Cluster <ClusterName of={view} />, member {self?.name}
          </p>
        )}
        {providerProblem !== undefined && (
          <NoticeBox tone="bad" title="Not signed in">
            <p>{plainText(providerProblem.message)}</p>
          </NoticeBox>
        )}
        {/* Links, because the Content Security Policy does not let a form lead to another site. */}
        {issuers.map(({ name }, at) => (
          <LinkButton
            href={address(`/ui${loginPath}/${name}`, { to })}
            kind={at === 0 ? "primary" : "secondary"}
          >
            {`Sign in with ${name}`}
          </LinkButton>
        ))}
        {issuers.length > 0 && <p class="muted sign-in-or">or with a password</p>}
        <input type="hidden" name="to" value={to} />
        {needsUser && (
          <TextField
            label="User"
            name="user"
            help={request.hasAdminToken ? "Leave empty to sign in with the admin token." : undefined}
            value={user}
            width={36}
            autocomplete="username"
            autofocus={user === "" && issuers.length === 0}
          />
        )}
        <TextField
          label={needsUser ? "Password" : "Admin token"}
          name="token"
          help={
            needsUser ? undefined : (
              <>
                The contents of the server's <code class="nowrap">--admin-token-file</code>. On a standby, the
                default is <code class="nowrap">admin-token</code> in the data directory.
              </>
            )
          }
          problem={problem?.message}
          type="password"
          width={36}
          autocomplete="current-password"
          required={!needsUser}
          autofocus={!needsUser || user !== ""}
        />
        <Button kind={issuers.length === 0 ? "primary" : "secondary"}>Sign in</Button>
      </Form>
    ),
  };
}

export const login: Page = {
  path: loginPath,
  memory: "small",
  section: "overview",
  permission: "open",
  render: (request) => loginPage(request, request.query.text("to") ?? "/ui/"),
};
