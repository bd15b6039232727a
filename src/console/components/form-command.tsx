/** @jsxImportSource #console */
/** Shows the shell command that is equivalent to a form, using the values entered so far. */
import type { Html } from "../html";
import type { Action, PageContent, PostRequest } from "../page";
import { Button } from "./button";
import { type Command, Commands } from "./values";

/**
 * Shows the commands for the form whose id is `form`. htmx refreshes them while the user types, and leaves out
 * passwords. Without JavaScript, the user presses a button. Either way, the form is posted to {@link commandAction}.
 * Put this outside of the form: htmx would send all fields of an enclosing one.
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
  const url = `/ui${action}/command`;
  return (
    <div
      class="stack decide"
      id={`${form}-command`}
      data-command-of={form}
      hx-post={url}
      hx-trigger={`input from:#${form} delay:150ms`}
      hx-include={`#${form} [name]:not([type=password])`}
      hx-sync="replace"
      hx-select={`#${form}-command .commands > *`}
      hx-target="find .commands"
      hx-swap="innerHTML ignoreTitle:true"
    >
      <Commands of={of} id={`${form}-commands`} />
      <p class="without-script">
        {/* The browser expands the commands if the URL points to them. */}
        <Button form={form} formaction={`${url}#${form}-commands`}>
          Update command
        </Button>
      </p>
    </div>
  );
}

/** Creates the action `<path>/command`, which only renders the form's page again with the posted values. */
export function commandAction(
  { path, section, permission }: Pick<Action, "path" | "section" | "permission">,
  content: (request: PostRequest) => PageContent | Promise<PageContent>,
): Action {
  return {
    path: `${path}/command`,
    memory: "small",
    section,
    permission,
    readOnly: true,
    worksWithoutQuorum: true,
    run: async (request) => ({ kind: "page", content: await content(request) }),
  };
}
