/** @jsxImportSource #console */
/** The state that members retain after the whole store was restored: the offer to undo, and the page to discard it. */
import { plural } from "../../../base/text/format";
import { formatTime } from "../../../base/text/time";
import type { DoneRestore } from "../../../service/restore/restores";
import { Problem } from "../../../api/http/problem";
import { Disclosure, NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Confirmed } from "../../components/confirmed";
import { Form } from "../../components/form";
import type { Html } from "../../html";
import { succeeded } from "../../outcome";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { curl, keelson } from "../keys/commands";
import { forRoot, home, sourceText } from "./common";

const discardCommand = (request: PageRequest, id: string) =>
  keelson(request, `restore --confirm ${id} --yes`);

/** The restores whose previous state is still retained, newest first. */
function undoable({ services }: PageRequest): DoneRestore[] {
  return services.restores.list().filter(({ confirmed }) => !confirmed);
}

/** The form that the buttons of {@link PreviousState} submit. It is separate, because live content has no forms. */
export function UndoForm({ request }: { readonly request: PageRequest }): Html {
  return <Form request={request} action="/restore/open" id="undo-restore" class="bare" />;
}

export function PreviousState(props: { readonly request: PageRequest; readonly of: DoneRestore }): Html {
  const { id, done } = props.of;
  return (
    <>
      <p>{`Restored at ${formatTime(done.atMs)} from ${sourceText(props.request, props.of)}. The previous state (revision ${done.revisionBefore}) stays on the members' disks until you discard it.`}</p>
      <div class="actions">
        <Button form="undo-restore" name="before" value={id} icon="rotate-ccw">
          Preview undo
        </Button>
        <LinkButton href={`/ui/restores/${id}/confirm`} icon="trash-2">
          Discard the previous state
        </LinkButton>
      </div>
    </>
  );
}

/** One notice for all retained states. An undo is a restore too, so it leaves two of them. */
export function PreviousStates({ request }: { readonly request: PageRequest }): Html {
  const [newest, ...earlier] = undoable(request);
  if (newest === undefined) return <></>;
  return (
    <NoticeBox tone="warn" title="The state before a restore is retained">
      <PreviousState request={request} of={newest} />
      {earlier.length > 0 && (
        <Disclosure summary={plural(earlier.length, "earlier restore")}>
          <div class="stack">
            {earlier.map((one) => (
              <PreviousState request={request} of={one} />
            ))}
          </div>
        </Disclosure>
      )}
      <UndoForm request={request} />
    </NoticeBox>
  );
}

export const discardPage: Page = {
  ...forRoot,
  path: "/restores/:id/confirm",
  memory: "small",
  render(request): PageContent {
    const found = undoable(request).find(({ id }) => id === request.path["id"]);
    if (found === undefined)
      throw new Problem("not-found", "Previous state not found.", {
        fix: "It may already have been discarded.",
      });
    const { id, done } = found;
    const path = `/restores/${id}/confirm`;
    return {
      title: "Discard the previous state?",
      body: (
        <Confirmed
          request={request}
          action={path}
          effect={
            <p>{`All members delete the state from before the restore at ${formatTime(done.atMs)} (revision ${done.revisionBefore}), which frees its disk space. You can then no longer undo that restore. Current keys are not affected.`}</p>
          }
          danger
          verb="Discard the previous state"
          back={home.href}
          commands={[discardCommand(request, id), curl(request.origin, path, "-X POST")]}
        />
      ),
    };
  },
};

export const discardState: Action = {
  ...forRoot,
  path: "/restores/:id/confirm",
  memory: "small",
  async run(request): Promise<Outcome> {
    const { services, path, call } = request;
    const { id, done } = await services.restores.confirm(path["id"] ?? "", call);
    return succeeded(
      home.href,
      `Discarded the previous state (revision ${done.revisionBefore})`,
      discardCommand(request, id),
    );
  },
};
