/** @jsxImportSource #console */
/** The command that does the same as a form, with the values that are typed into it, before the form is sent. */
import type { Html } from "../html";
import type { Action, PageContent, PostRequest } from "../page";
import { Button } from "./button";
import { type Command, Commands } from "./values";

/**
 * Stands below the form with the id `form`. The script updates it while the user types; without scripts the
 * button does. Both post the form to the {@link commandAction} of `action`.
 */
export function FormCommand({
  form,
  action,
  of,
}: {
  readonly form: string;
  readonly action: string;
  readonly of: readonly Command[];
}): Html {
  return (
    <div class="stack decide" id={`${form}-command`}>
      <Commands of={of} />
      <p class="without-script">
        <Button form={form} formaction={`/ui${action}/command`}>
          Update the command
        </Button>
      </p>
    </div>
  );
}

/** Shows the page of an action's form again, with the posted values. It changes nothing. */
export function commandAction(
  { path, section, permission }: Omit<Action, "run">,
  content: (request: PostRequest) => PageContent,
): Action {
  return {
    path: `${path}/command`,
    section,
    permission,
    run: (request) => ({ kind: "page", content: content(request) }),
  };
}
