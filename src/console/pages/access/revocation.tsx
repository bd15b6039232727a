/** @jsxImportSource #console */
/** The page that revokes a user's credentials. */
import type { RemainingAccess } from "../../../service/auth/revocation";
import { Hidden } from "../../components/form";
import { State } from "../../components/state";
import { Confirmed } from "../../components/confirmed";
import type { Html } from "../../html";
import type { Action, Page } from "../../page";
import { plainText } from "../../words";
import { asCommands, ctl, done, userHref } from "./parts";
import { trail, userOf } from "./users";

const route = {
  section: "users",
  permission: "root",
  path: "/user/revoke-credentials",
  memory: "small",
} as const;

function StillAccepted({ of }: { readonly of: readonly RemainingAccess[] }): Html {
  if (of.length === 0) return <p>Nothing else can authenticate as this user.</p>;
  return (
    <div>
      <p>Still accepted:</p>
      <ul class="effects">
        {of.map(({ text }) => (
          <li>{plainText(text)}</li>
        ))}
      </ul>
    </div>
  );
}

export const revocationPage: Page = {
  ...route,
  render(request) {
    const { name } = userOf(request, request.query.text("name"));
    const { kind, user } = request.call.caller;
    return {
      title: `Revoke credentials of ${plainText(name)}`,
      trail,
      body: (
        <Confirmed
          request={request}
          action={route.path}
          verb="Revoke credentials"
          back={userHref(name)}
          danger
          commands={asCommands(ctl(request, "user revoke-credentials", name))}
        >
          <Hidden fields={{ name }} />
          <p>
            This ends the user's login tokens, sessions and open streams, and revokes all of their
            certificates from the cluster secret. Clients that use such a certificate fail until they get a
            new one.
          </p>
          <StillAccepted of={request.services.revocation.remainingAccess(name)} />
          {kind === "user" && user === name && (
            <State tone="warn">This is your own account. You will be signed out.</State>
          )}
        </Confirmed>
      ),
    };
  },
};

export const revocationAction: Action = {
  ...route,
  async run(request) {
    const { form, services, call } = request;
    const { name } = userOf(request, form.text("name"));
    const { remainingAccess, backedUp, backupText } = await services.revocation.revoke(name, call);
    const outcome = done(
      userHref(name),
      `Credentials of ${name} revoked`,
      ctl(request, "user revoke-credentials", name),
    );
    const { notice } = outcome;
    const body = (
      <div class="stack">
        <StillAccepted of={remainingAccess} />
        <p>{plainText(backupText)}</p>
        <div>{notice.body}</div>
      </div>
    );
    return { ...outcome, notice: { ...notice, tone: backedUp ? "ok" : "warn", body } };
  },
};
