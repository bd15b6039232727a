/** @jsxImportSource #console */
/** The section "Single sign-on" of the list of users: the identity providers and their rules. */
import { Section } from "../../components/boxes";
import { State } from "../../components/state";
import { Table } from "../../components/table";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { plainText } from "../../words";
import { Names, userHref } from "./parts";

const claimNames: Readonly<Record<string, string>> = { subject: "Subject", email: "Email", group: "Group" };

/** Only for users with the role root. */
export function IssuersSection({ request }: { readonly request: PageRequest }): Html {
  const { issuers, rights } = request.services;
  const users = new Set(rights.users(request.call).map(({ name }) => name));
  return (
    <Section title="Single sign-on">
      <div class="stack">
        <p class="muted">
          {issuers.list.length === 0
            ? "No identity providers are configured. "
            : "The first rule that matches a token selects the user. "}
          Set <code>issuers</code> in <code>apply.yaml</code>, and run{" "}
          <code class="nowrap">keelson apply</code>.
        </p>
        {issuers.list.map(({ name, url, audience, clientId, rules }) => {
          const problem = issuers.providerOf(name)?.problem;
          return (
            <div class="issuer">
              <h3>{name}</h3>
              <p class="muted">
                <code>{plainText(url)}</code>, audience <code>{plainText(audience)}</code>
                {clientId !== undefined && ", offered on the sign-in page"}
              </p>
              {problem !== undefined && <State tone="warn">{`On this member: ${plainText(problem)}`}</State>}
              <Table
                caption={`Rules of ${name}`}
                class="access-table"
                rows={rules}
                empty="No rules: nobody has access through this issuer."
                columns={[
                  { head: "Value", names: true, cell: ({ value }) => <bdi>{plainText(value)}</bdi> },
                  { head: "Claim", cell: ({ claim }) => claimNames[claim] ?? claim },
                  {
                    head: "User",
                    cell: ({ user }) =>
                      users.has(user) ? (
                        <Names of={[user]} href={userHref} />
                      ) : (
                        <State tone="warn">{`${plainText(user)} does not exist`}</State>
                      ),
                  },
                ]}
              />
            </div>
          );
        })}
      </div>
    </Section>
  );
}
