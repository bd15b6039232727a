/** @jsxImportSource #console */
/** The preview of a change: its effect, the form that confirms it, and the equivalent commands. */
import type { Child, Html } from "../html";
import type { PageRequest } from "../page";
import { Button, CancelButton } from "./button";
import { Form, TextField } from "./form";
import { type Command, Commands } from "./values";

export function Confirmed({
  request,
  action,
  effect,
  danger,
  refused,
  verb,
  back,
  commands,
  children,
}: {
  readonly request: PageRequest;
  readonly action: string;
  readonly effect?: Child;
  readonly danger?: boolean;
  /** Whether the leader would refuse the change. The button is still there, but it is not highlighted. */
  readonly refused?: boolean;
  readonly verb: string;
  readonly back: string;
  readonly commands: readonly Command[];
  readonly children?: Child;
}): Html {
  return (
    <div class="stack narrow-page">
      {effect}
      <Form request={request} action={action}>
        {children}
        <div class="actions">
          <Button kind={refused === true ? "secondary" : danger === true ? "danger" : "primary"}>
            {verb}
          </Button>
          <CancelButton href={back} />
        </div>
      </Form>
      <Commands of={commands} />
    </div>
  );
}

/** The field in which the user types a member's name to confirm its removal. */
export function ConfirmName(props: { readonly name: string }): Html {
  const label = `Type ${props.name} to confirm`;
  return <TextField label={label} name="confirm" mono required width={20} />;
}
