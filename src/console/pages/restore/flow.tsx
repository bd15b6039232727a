/** @jsxImportSource #console */
/** The shared layout of the restore wizard. Each step is a screen with one question. */
import { Button, LinkButton } from "../../components/button";
import { type Command, CommandsSection } from "../../components/values";
import type { Child, Html } from "../../html";

const steps = {
  restore: ["Problem", "Restore point", "Keys", "Preview", "Result"],
  undelete: ["Problem", "Deletion", "Preview", "Result"],
} as const;
type Flow = keyof typeof steps;

export function Screen({
  of = "restore",
  step,
  commands = [],
  children,
}: {
  readonly of?: Flow;
  readonly step: (typeof steps)[Flow][number];
  readonly commands?: readonly Command[];
  readonly children?: Child;
}): Html {
  return (
    <div class="restore">
      <ol class="restore-steps" aria-label="Steps of a restore">
        {steps[of].map((text) => (
          <li aria-current={text === step ? "step" : undefined}>
            <span>{text}</span>
          </li>
        ))}
      </ol>
      {children}
      <CommandsSection of={commands} />
    </div>
  );
}

/** The buttons that end a screen's form. `back` is the URL of the previous step. */
export function StepButtons({
  back,
  children = <Button kind="primary">Continue</Button>,
}: {
  readonly back: string;
  readonly children?: Child;
}): Html {
  return (
    <div class="actions">
      {children}
      <LinkButton href={back} kind="quiet">
        Back
      </LinkButton>
    </div>
  );
}

/** The form that asks for the restore point within one kind of source. */
export interface SourceForm {
  readonly form: Html;
  /** The flags of `keelson restore` that select such a source. Undefined if there is none to select. */
  readonly command: string | undefined;
  readonly isInvalid?: boolean;
}
