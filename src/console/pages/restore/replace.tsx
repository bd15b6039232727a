/** @jsxImportSource #console */
/** Pages to replace the whole store with a snapshot, and to confirm the restore afterwards. */
import { countsQuery } from "../../../service/restore/previews";
import { Problem } from "../../../transport/http/problem";
import { NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Field, Form, TextInput } from "../../components/form";
import { Commands, Mono, Time } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { curl } from "../keys/commands";
import { Holdings } from "./browse";
import { CountFacts, curlJson, forRoot, home, previewHref, previewOf, trailOf } from "./common";

const confirmation = "replace";

async function replaceContent(
  request: PageRequest,
  withUsers = false,
  problem?: string,
): Promise<PageContent> {
  const { counts } = await request.services.previews.level(previewOf(request).id, countsQuery(""));
  const preview = previewOf(request);
  const facts = preview.facts!;
  return {
    title: "Replace the whole store?",
    trail: trailOf(preview),
    status: problem === undefined ? 200 : 422,
    body: (
      <div class="restore">
        <p class="lead">
          All members take the keys and leases of <Mono text={preview.source} charactersMax={60} />, in one
          step. That undoes what has happened to keys since:
        </p>
        <CountFacts of={counts} />
        <Section title="What clients notice">
          <ul class="effects">
            <li>
              Writes and linearizable reads wait while members load it, and may time out if it is large.
            </li>
            <li>
              The revision rises, and all history is compacted. Watchers are told so, and read everything
              again.
            </li>
            <li>
              Leases that were granted since are gone, with their locks. Those of the snapshot run again.
            </li>
            <li>
              A lock that was taken since is free again, even if its holder can still renew its lease. Restart
              clients that hold locks.
            </li>
            <li>Members, schedules and protected prefixes stay. Named moments are deleted.</li>
          </ul>
          <p>The present state is kept aside, so you can go back until you confirm the restore.</p>
        </Section>
        <div class="section">
          <Holdings request={request} facts={facts} counts={counts} />
        </div>
        <Form request={request} action={`/restore/${preview.id}/replace`} class="decide">
          <Checkbox name="with-users" checked={withUsers}>
            {`Also take its users and roles. ${facts.authEnabled ? "You then sign in with a password of that time." : "Authentication is then off."}`}
          </Checkbox>
          <Field label={`Type "${confirmation}" to go on`} for="confirmation" problem={problem}>
            <TextInput
              id="confirmation"
              name="confirmation"
              width={16}
              autocomplete="off"
              required
              invalid={problem !== undefined}
            />
          </Field>
          <div class="actions">
            <Button kind="danger" icon="archive-restore">
              Replace the store
            </Button>
            <LinkButton href={previewHref(preview)} kind="quiet">
              Cancel
            </LinkButton>
          </div>
        </Form>
        <div class="section">
          <Commands of={[curlJson(request, `/previews/${preview.id}/restore`, { withUsers })]} />
        </div>
      </div>
    ),
  };
}

export const replacePage: Page = {
  ...forRoot,
  path: "/restore/:id/replace",
  render: (request) => replaceContent(request),
};

export const replaceStore: Action = {
  ...forRoot,
  path: "/restore/:id/replace",
  async run(request): Promise<Outcome> {
    const { form, services, call } = request;
    const preview = previewOf(request);
    const withUsers = form.text("with-users") !== undefined;
    if (form.text("confirmation")?.trim().toLowerCase() !== confirmation) {
      return {
        kind: "page",
        content: await replaceContent(
          request,
          withUsers,
          `That is not "${confirmation}". Nothing has changed.`,
        ),
      };
    }
    const job = services.previews.restore(preview.id, withUsers, call);
    return {
      kind: "done",
      to: previewHref(preview, "/progress", { job: job.id }),
      notice: {
        tone: "ok",
        text: `Began to replace the store${withUsers ? " and its users" : ""} with ${preview.source}`,
      },
      command: curlJson(request, `/previews/${preview.id}/restore`, { withUsers }).text,
    };
  },
};

/** Shows a notice for each unconfirmed restore. Members keep the old database until the restore is confirmed. */
export function Unconfirmed({ request }: { readonly request: PageRequest }): Html {
  const waiting = request.services.restores.list().filter(({ confirmed }) => !confirmed);
  return (
    <>
      {waiting.map(({ id, source, done }) => (
        <NoticeBox
          tone="warn"
          title={
            <>
              The store was replaced <Time atMs={done.atMs} nowMs={request.nowMs} />
            </>
          }
        >
          <p>
            With <Mono text={source} charactersMax={60} />
          </p>
          <p>
            {`The store went on at revision ${done.revision}. Members keep the state of revision ${done.revisionBefore} on their disks until you confirm.`}
          </p>
          <div class="actions">
            <LinkButton href={`/ui/restores/${id}/confirm`} icon="check">
              Confirm the restore
            </LinkButton>
            <Form request={request} action="/restore/open" class="bare">
              <Button name="before" value={id} icon="rotate-ccw">
                Open the state from before
              </Button>
            </Form>
          </div>
        </NoticeBox>
      ))}
    </>
  );
}

export const confirmPage: Page = {
  ...forRoot,
  path: "/restores/:id/confirm",
  render(request): PageContent {
    const found = request.services.restores
      .list()
      .find(({ id, confirmed }) => id === request.path["id"] && !confirmed);
    if (found === undefined)
      throw new Problem("not-found", "No such restore waits.", {
        fix: "It may have been confirmed already.",
      });
    const path = `/restores/${found.id}/confirm`;
    return {
      title: "Confirm the restore?",
      trail: [home],
      body: (
        <>
          <p class="lead">{`All members delete the state of revision ${found.done.revisionBefore}, which the restore has replaced. This cannot be undone.`}</p>
          <Form request={request} action={path} class="decide">
            <div class="actions">
              <Button kind="danger" icon="trash-2">
                Delete the state from before
              </Button>
              <LinkButton href={home.href} kind="quiet">
                Keep it for now
              </LinkButton>
            </div>
          </Form>
          <div class="section">
            <Commands of={[curl(request.origin, path, "-X POST")]} />
          </div>
        </>
      ),
    };
  },
};

export const confirmRestore: Action = {
  ...forRoot,
  path: "/restores/:id/confirm",
  async run({ services, path, call, origin }): Promise<Outcome> {
    const { id, done } = await services.restores.confirm(path["id"] ?? "", call);
    return {
      kind: "done",
      to: home.href,
      notice: { tone: "ok", text: `Confirmed. Members delete the state of revision ${done.revisionBefore}` },
      command: curl(origin, `/restores/${id}/confirm`, "-X POST").text,
    };
  },
};
