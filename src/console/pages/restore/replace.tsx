/** @jsxImportSource #console */
/** The preview of restoring the whole store, which is also that of an undo, and the action that replaces the store. */
import { countOf } from "../../../base/text/format";
import type { Preview } from "../../../service/restore/preview";
import { keptLocksText, lostSafeguardsText, newerKeysText } from "../../../service/restore/wording";
import { Problem } from "../../../api/http/problem";
import { Section } from "../../components/boxes";
import { Button } from "../../components/button";
import { Checkbox, Form, TextField } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { Table } from "../../components/table";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { fieldProblem } from "../../refusal";
import { curlJson } from "../keys/commands";
import { restoreCommand } from "./commands";
import { forRoot, home, previewHref, previewOf, sourceText } from "./common";
import { Effects } from "./effects";
import { Screen, StepButtons } from "./flow";

const confirmation = "replace";

function replaceCommand(request: PageRequest, withUsers: boolean) {
  const preview = previewOf(request);
  // An undo defaults to the --with-users setting of the original restore, so "false" must be explicit.
  const users = withUsers ? "--with-users " : preview.origin.kind === "undo" ? "--with-users=false " : "";
  return restoreCommand(request, preview, `${users}--yes`);
}

const holdings = [
  ["Keys", "keys"],
  ["Leases", "leases"],
  ["Users", "users"],
  ["Roles", "roles"],
  ["Authentication", "authEnabled"],
] as const;

function holdingText(value: number | boolean): string {
  return typeof value === "number" ? countOf(value) : value ? "Enabled" : "Disabled";
}

/** What restoring the users means for signing in. */
function loginText({ facts, keepsAuth }: Preview, isAuthEnabled: boolean): string {
  if (facts!.authEnabled) return "You will then need a password that was valid when the snapshot was taken.";
  if (keepsAuth) return "Authentication stays enabled.";
  return isAuthEnabled ? "This disables authentication." : "";
}

function AccessList({ title, lines }: { readonly title: string; readonly lines: readonly string[] }): Html {
  if (lines.length === 0) return <></>;
  return (
    <Section title={title}>
      <ul class="effects">
        {lines.map((line) => (
          <li>{line}</li>
        ))}
      </ul>
    </Section>
  );
}

async function replaceContent(request: PageRequest, withUsers: boolean): Promise<PageContent> {
  if (previewOf(request).origin.kind === "history")
    throw new Problem("conflict", "The whole store cannot be replaced from retained history.", {
      fix: "Restore all keys instead, or use a backup.",
    });
  const { revision, counts, tally } = await request.services.previews.forecastReplacement(
    previewOf(request).id,
    request.call,
  );
  const preview = previewOf(request);
  const facts = preview.facts!;
  const access = (await request.services.previews.access(preview.id))!;
  const now = { ...request.services.restores.present(), keys: counts.same + counts.changed + counts.added };
  const isUndo = preview.origin.kind === "undo";
  const verb = isUndo ? "Undo the restore" : "Replace the whole store";
  const commands = [
    replaceCommand(request, withUsers),
    curlJson(request.origin, "POST", `/previews/${preview.id}/restore`, { withUsers }),
  ];
  return {
    title: `Preview: ${verb.toLowerCase()}`,
    body: (
      <Screen step="Preview">
        <p class="lead">
          {`All members replace their keys and leases in one step, with those from ${sourceText(request, preview)}. `}
          The current state is retained, so you can undo this. The restore will:
        </p>
        <Effects preview={preview} of={tally} unchanged={counts.same} />
        <p class="muted">{`This comparison is as of revision ${revision}. The restore also overwrites any later changes.`}</p>
        <p class="lead">
          <strong>{newerKeysText(false)}</strong>{" "}
          {isUndo && <a href={previewHref(preview)}>Restore only some keys instead</a>}
        </p>
        <Section title="Effects on clients">
          <ul class="effects">
            <li>
              Writes and linearizable reads wait while members load the snapshot, and may time out if it is
              large.
            </li>
            <li>
              The revision increases, and all history is compacted. Watches are canceled, and clients must
              read their keys again.
            </li>
            <li>{keptLocksText} Other leases return to their state at the restore point.</li>
            <li>
              Members and the backup schedule are unchanged. Protected prefixes stay defined, but their keys
              are replaced too. {lostSafeguardsText}
            </li>
          </ul>
        </Section>
        <Table
          caption="The restore point compared with the current store"
          class="narrow-table section"
          rows={holdings}
          columns={[
            { head: "Item", names: true, cell: ([text]) => text },
            {
              head: "Restore point",
              numeric: true,
              priority: 1,
              cell: ([, name]) => holdingText(facts[name]),
            },
            { head: "Current", numeric: true, priority: 1, cell: ([, name]) => holdingText(now[name]) },
          ]}
        />
        <AccessList title="Access that is granted again if you restore users" lines={access.granted} />
        <AccessList title="Access that ends if you restore users" lines={access.ended} />
        <Form request={request} action={`/restore/${preview.id}/replace`} id="replace" class="decide">
          <input type="hidden" name="fingerprint" value={request.services.previews.fingerprintOf(access)} />
          <input type="hidden" name="seen" value={revision} />
          <Checkbox name="with-users" checked={withUsers}>
            {`Also restore users and roles, and the issuers for single sign-on. ${loginText(preview, now.authEnabled)}`}
          </Checkbox>
          <TextField label={`Type "${confirmation}" to confirm`} name="confirmation" width={16} required />
          <StepButtons back={isUndo ? home.href : previewHref(preview)}>
            <Button kind="danger">{verb}</Button>
          </StepButtons>
        </Form>
        <FormCommand form="replace" action={`/restore/${preview.id}/replace`} of={commands} />
      </Screen>
    ),
  };
}

export const replacePage: Page = {
  ...forRoot,
  path: "/restore/:id/replace",
  memory: "large",
  changes: "keys",
  render(request) {
    const { origin } = previewOf(request);
    // An undo covers users if the restore did, as in `keelson restore --undo`.
    const undone = request.services.restores
      .list()
      .find(({ id }) => origin.kind === "undo" && id === origin.restore);
    return replaceContent(request, undone?.withUsers ?? false);
  },
};

export const replaceStore: Action = {
  ...forRoot,
  path: "/restore/:id/replace",
  memory: "small",
  changes: "keys",
  async run(request): Promise<Outcome> {
    const { form, services, call } = request;
    const preview = previewOf(request);
    const withUsers = form.text("with-users") !== undefined;
    if (form.text("confirmation")?.trim().toLowerCase() !== confirmation)
      throw fieldProblem("confirmation", `Type "${confirmation}" to confirm. Nothing was changed.`);
    await services.previews.requireCurrent(preview.id, form.text("fingerprint"));
    const job = services.previews.restore(preview.id, withUsers, call);
    return {
      kind: "done",
      to: previewHref(preview, "/progress", { job: job.id, seen: form.text("seen") }),
      summary: `Started replacing the store${withUsers ? " and its users" : ""} with ${sourceText(request, preview)}`,
      command: replaceCommand(request, withUsers).text,
    };
  },
};

export const replaceStoreCommand = commandAction(replaceStore, (request) =>
  replaceContent(request, request.form.text("with-users") !== undefined),
);
