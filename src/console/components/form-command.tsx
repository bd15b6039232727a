/** @jsxImportSource #console */
/** Shows the shell command that is equivalent to a form, using the values entered so far. */
import type { Html } from "../html";
import type { Action, PageContent, PostRequest } from "../page";
import { Button } from "./button";
import { type Command, Commands } from "./values";

/**
 * Shows the commands for the form whose id is `form`. JavaScript refreshes them while the user types.
 * Without JavaScript, the user presses a button. Either way, the form is posted to {@link commandAction}.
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

/** Creates the action `<path>/command`, which only renders the form's page again with the posted values. */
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
