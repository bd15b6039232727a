/** @jsxImportSource #console */
/** What makes the pages of a restore one flow: its three steps, and the form that each kind of source provides. */
import { Button } from "../../components/button";
import type { Html } from "../../html";

const steps = { source: "Choose a source", preview: "Preview", confirm: "Confirm" } as const;

export function RestoreSteps({ current }: { readonly current: keyof typeof steps }): Html {
  return (
    <ol class="restore-steps" aria-label="Steps of a restore">
      {Object.entries(steps).map(([step, text]) => (
        <li aria-current={step === current ? "step" : undefined}>{text}</li>
      ))}
    </ol>
  );
}

export interface SourceForm {
  readonly form: Html;
  /** The flags of `keelson restore` that select such a source. Undefined if there is none to select. */
  readonly command: string | undefined;
  readonly isInvalid?: boolean;
}

export function PreviewButton(): Html {
  return (
    <div class="actions">
      <Button kind="primary" icon="git-compare">
        Preview restore
      </Button>
    </div>
  );
}
