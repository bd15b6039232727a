/** @jsxImportSource #console */
/** A deletion within a protected prefix is confirmed by typing that prefix. */
import { fromBinaryString } from "../../../bytes";
import { Field, TextInput } from "../../components/form";
import type { Form } from "../../form";
import type { Html } from "../../html";
import type { PageRequest, PostRequest } from "../../page";
import { plainLine } from "../../values/visible";
import type { Range } from "./store";

const wordOf = (prefix: string): string => plainLine(fromBinaryString(prefix)).trim() || "all keys";

/** The protected prefixes that the deletion of these ranges touches, as binary strings. */
export function protectedIn({ services, call }: PageRequest, ranges: readonly Range[]): string[] {
  return [
    ...new Set(ranges.flatMap(({ key, rangeEnd }) => services.protection.covering(key, rangeEnd, call))),
  ];
}

export function isConfirmed(form: Form, prefixes: readonly string[]): boolean {
  return prefixes.every((prefix, at) => form.text(`protected-${at}`)?.trim() === wordOf(prefix));
}

export function ProtectedFields({
  request,
  prefixes,
}: {
  readonly request: PageRequest | PostRequest;
  readonly prefixes: readonly string[];
}): Html {
  const fields = prefixes.map((prefix, at) => {
    const name = `protected-${at}`;
    const typed = "form" in request ? request.form.text(name) : undefined;
    const isWrong = typed !== undefined && typed.trim() !== wordOf(prefix);
    return (
      <Field
        label={`${wordOf(prefix)} is protected`}
        for={name}
        help={`Type ${wordOf(prefix)} to delete there all the same.`}
        problem={isWrong ? "This is not the prefix: nothing was deleted." : undefined}
      >
        <TextInput
          id={name}
          name={name}
          value={typed}
          mono
          width={32}
          required
          autocomplete="off"
          invalid={isWrong}
        />
      </Field>
    );
  });
  return <>{fields}</>;
}
