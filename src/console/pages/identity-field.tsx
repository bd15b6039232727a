/** @jsxImportSource #console */
/** The form field for an age identity. It has no `value`, so a private key is never sent back to the browser. */
import type { Identity } from "../../base/crypto/age/keys";
import { identitiesOf } from "../../service/restore/identities";
import { Field, TextInput } from "../components/form";
import type { Html } from "../html";
import type { PostRequest } from "../page";

export function IdentityField({
  id = "identity",
  purpose,
  problem,
}: {
  readonly id?: string;
  /** The first sentence of the help text. */
  readonly purpose: string;
  readonly problem?: string | undefined;
}): Html {
  return (
    <Field
      label="Identity (private key)"
      for={id}
      problem={problem}
      help={`${purpose} The key is sent to this member, but not stored. Separate multiple keys with commas.`}
    >
      <TextInput
        id={id}
        name="identity"
        type="password"
        autocomplete="off"
        placeholder="AGE-SECRET-KEY-1…"
        width={40}
        invalid={problem !== undefined}
        mono
      />
    </Field>
  );
}

export function postedIdentities({ form }: PostRequest): Identity[] {
  return identitiesOf(form.text("identity"));
}
