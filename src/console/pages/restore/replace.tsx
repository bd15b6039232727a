/** @jsxImportSource #console */
/** Pages to replace the whole store with a snapshot, and to confirm the restore afterwards. */
import { countsQuery } from "../../../service/restore/previews";
import { Problem } from "../../../api/http/problem";
import { NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Field, Form, TextInput } from "../../components/form";
import { Commands, Mono, Time } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { curlJson } from "../curl-json";
import { curl, keelson } from "../keys/commands";
import { Holdings } from "./browse";
import { restoreCommand } from "./commands";
import { CountFacts, forRoot, home, previewHref, previewOf, Source, trailOf } from "./common";
import { RestoreSteps } from "./flow";

const confirmation = "replace";

function replaceCommand(request: PageRequest, withUsers: boolean) {
  const preview = previewOf(request);
  // An undo defaults to the --with-users setting of the original restore, so "false" must be explicit.
  const users = withUsers ? "--with-users " : preview.origin.kind === "undo" ? "--with-users=false " : "";
  return restoreCommand(request, preview, `${users}--yes`);
}

const confirmCommand = (request: PageRequest, id: string) =>
  keelson(request, `restore --confirm ${id} --yes`);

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

async function replaceContent(
  request: PageRequest,
  withUsers = false,
  problem?: string,
): Promise<PageContent> {
  if (previewOf(request).origin.kind === "history")
    throw new Problem("conflict", "The whole store cannot be replaced from retained history.", {
      fix: "Restore all keys instead, or use a backup.",
    });
  const { counts } = await request.services.previews.level(previewOf(request).id, countsQuery(""));
  const preview = previewOf(request);
  const facts = preview.facts!;
  const access = (await request.services.previews.access(preview.id))!;
  return {
    title: "Replace the whole store?",
    trail: trailOf(preview),
    status: problem === undefined ? 200 : 422,
    body: (
      <div class="restore">
        <RestoreSteps current="confirm" />
        <p class="lead">
          All members replace their keys and leases with those from <Source of={preview} />, in one step. This
          undoes the following changes:
        </p>
        <CountFacts of={counts} />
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
            <li>
              Restoring removes any lease that was granted after the snapshot was taken, along with its locks.
              Leases in the snapshot become active again.
            </li>
            <li>
              Restoring releases any lock that was acquired after the snapshot was taken, even if the holder
              can still renew its lease. Restart clients that hold locks.
            </li>
            <li>Members, the backup schedule and protected prefixes are unchanged. Moments are deleted.</li>
          </ul>
          <p>
            The current state is retained, so you can undo the restore afterward, until you confirm its
            result.
          </p>
        </Section>
        <div class="section">
          <Holdings request={request} facts={facts} counts={counts} />
        </div>
        <AccessList title="Access that is granted again if you restore users" lines={access.granted} />
        <AccessList title="Access that ends if you restore users" lines={access.ended} />
        <Form request={request} action={`/restore/${preview.id}/replace`} class="decide">
          <Checkbox name="with-users" checked={withUsers}>
            {`Also restore users and roles, and the issuers for single sign-on. ${facts.authEnabled ? "To sign in, you will need a password that was valid when the snapshot was taken." : preview.keepsAuth ? "Authentication stays enabled." : "Authentication will be disabled."}`}
          </Checkbox>
          <Field label={`Type "${confirmation}" to confirm`} for="confirmation" problem={problem}>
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
          <Commands
            of={[
              replaceCommand(request, withUsers),
              curlJson(request.origin, "POST", `/previews/${preview.id}/restore`, { withUsers }),
            ]}
          />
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
          `Type "${confirmation}" to confirm. Nothing was changed.`,
        ),
      };
    }
    const job = services.previews.restore(preview.id, withUsers, call);
    return {
      kind: "done",
      to: previewHref(preview, "/progress", { job: job.id }),
      notice: {
        tone: "ok",
        text: `Started replacing the store${withUsers ? " and its users" : ""} with ${preview.source}`,
      },
      command: replaceCommand(request, withUsers).text,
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
            Source: <Mono text={source} charactersMax={60} />
          </p>
          <p>
            {`The store continued at revision ${done.revision}. Members retain the previous state (revision ${done.revisionBefore}) until you confirm the restore.`}
          </p>
          <div class="actions">
            <LinkButton href={`/ui/restores/${id}/confirm`} icon="check">
              Confirm the restore
            </LinkButton>
            <Form request={request} action="/restore/open" class="bare">
              <Button name="before" value={id} icon="rotate-ccw">
                Preview undo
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
      throw new Problem("not-found", "Unconfirmed restore not found.", {
        fix: "The restore may already have been confirmed.",
      });
    const path = `/restores/${found.id}/confirm`;
    return {
      title: "Confirm the restore?",
      body: (
        <>
          <p class="lead">{`All members delete the previous state (revision ${found.done.revisionBefore}). This cannot be undone.`}</p>
          <Form request={request} action={path} class="decide">
            <div class="actions">
              <Button kind="danger" icon="trash-2">
                Confirm and delete previous state
              </Button>
              <LinkButton href={home.href} kind="quiet">
                Cancel
              </LinkButton>
            </div>
          </Form>
          <div class="section">
            <Commands of={[confirmCommand(request, found.id), curl(request.origin, path, "-X POST")]} />
          </div>
        </>
      ),
    };
  },
};

export const confirmRestore: Action = {
  ...forRoot,
  path: "/restores/:id/confirm",
  async run(request): Promise<Outcome> {
    const { services, path, call } = request;
    const { id, done } = await services.restores.confirm(path["id"] ?? "", call);
    return {
      kind: "done",
      to: home.href,
      notice: {
        tone: "ok",
        text: `Restore confirmed. Members are deleting the previous state (revision ${done.revisionBefore})`,
      },
      command: confirmCommand(request, id).text,
    };
  },
};
