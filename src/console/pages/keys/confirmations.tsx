/** @jsxImportSource #console */
/**
 * Confirmations for deleting keys. The user must type each affected protected prefix.
 * For a large deletion, the user must also type the key count.
 */
import { fromBinaryString } from "../../../base/bytes";
import { TextField } from "../../components/form";
import type { Form } from "../../form";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { checkFields } from "../../refusal";
import { plainLine } from "../../../values/visible";
import type { Range } from "../../../bulk/store";
import { maySome } from "./rights";

/** The text that the user must type to confirm a prefix. Leading and trailing spaces are omitted. */
const wordOf = (prefix: string): string =>
  plainLine(fromBinaryString(prefix.replace(/^ +|(?<! ) +$/g, ""))) || "all keys";

/**
 * Returns the protected prefixes that would be affected if `ranges` were deleted, as binary strings. Those in which the
 * user may delete nothing are left out, because they may belong to other tenants.
 */
export function protectedIn({ services, call }: PageRequest, ranges: readonly Range[]): string[] {
  const may = services.rights.of(call);
  const all = new Set(ranges.flatMap(({ key, rangeEnd }) => services.protection.covering(key, rangeEnd)));
  return [...all].filter((prefix) => maySome(may, "write", fromBinaryString(prefix)));
}

/** To delete more keys than this, the user must type the key count as confirmation. */
const typedAbove = 10;

interface Deletion {
  /** The protected prefixes from which keys would be deleted. */
  readonly guards: readonly string[];
  readonly count?: number;
}

export function ConfirmationFields({ guards, count = 0 }: Deletion): Html {
  return (
    <>
      {guards.map(wordOf).map((word, at) => (
        <TextField
          label={`${word} is protected`}
          name={`protected-${at}`}
          help={`Type ${word} to confirm the deletion.`}
          mono
          required
        />
      ))}
      {count > typedAbove && (
        <TextField
          label={`Type ${count} to confirm`}
          name="typed"
          help="The number of keys that will be deleted."
          width={12}
          required
        />
      )}
    </>
  );
}

/** Throws unless the {@link ConfirmationFields} were filled in correctly. */
export function requireConfirmed(form: Form, { guards, count = 0 }: Deletion): void {
  const messages: Record<string, string> = {};
  for (const [at, prefix] of guards.entries()) {
    if (form.text(`protected-${at}`)?.trim() !== wordOf(prefix))
      messages[`protected-${at}`] = "The prefix does not match. Nothing was deleted.";
  }
  if (count > typedAbove && form.text("typed")?.replace(/[\s,]/g, "") !== String(count))
    messages["typed"] = `The number does not match ${count}. Nothing was deleted.`;
  checkFields(messages);
}
