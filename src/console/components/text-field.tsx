/** @jsxImportSource #console */
import type { Child, Html } from "../html";
import { Field, TextInput } from "./form";

type InputProperties = Omit<Parameters<typeof TextInput>[0], "id" | "invalid">;

/** A text input with its label, help and error. */
export function TextField({
  label,
  help,
  problem,
  ...input
}: InputProperties & {
  readonly label: string;
  readonly help?: Child;
  readonly problem?: string | undefined;
}): Html {
  return (
    <Field label={label} for={input.name} help={help} problem={problem}>
      <TextInput id={input.name} width={32} autocomplete="off" invalid={problem !== undefined} {...input} />
    </Field>
  );
}
