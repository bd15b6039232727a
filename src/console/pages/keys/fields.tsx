/** @jsxImportSource #console */
/** Form fields shared by several key pages. */
import { fromBinaryString } from "../../../base/bytes";
import { joinSentences } from "../../../base/text/sentences";
import type { SearchText } from "../../../service/browse/key-search";
import { Problem } from "../../../api/http/problem";
import { Checkbox, Field, TextInput } from "../../components/form";
import { Bytes } from "../../components/values";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { fieldText } from "../../../values/visible";
import { base64Url } from "./list-url";

/** The input for a key prefix. A prefix that cannot be edited as text is shown read-only and submitted in base64. */
export function PrefixField({
  prefix,
  label = "Prefix",
}: {
  readonly prefix: Uint8Array;
  readonly label?: string;
}): Html {
  const text = fieldText(prefix);
  return text === undefined ? (
    <div class="field whole">
      <input type="hidden" name="prefix64" value={base64Url(prefix)} />
      <span class="label">{label}</span>
      <span class="input mono still">
        <Bytes of={prefix} bytesMax={60} />
      </span>
    </div>
  ) : (
    <Field label={label} for="prefix">
      <TextInput id="prefix" name="prefix" mono value={text} width={26} placeholder="all keys" />
    </Field>
  );
}

export function SearchField({ search }: { readonly search: SearchText | undefined }): Html {
  return (
    <Field label="Contains" for="find">
      <input
        id="find"
        name="find"
        type="search"
        class="input mono"
        size={24}
        maxlength={200}
        spellcheck="false"
        value={fieldText(fromBinaryString(search?.text ?? ""))}
        placeholder={'word "a phrase"'}
      />
    </Field>
  );
}

export function SearchChoices({ request: { query } }: { readonly request: PageRequest }): Html {
  return (
    <>
      <Checkbox name="values" checked={query.has("values")}>
        Include values
      </Checkbox>
      <Checkbox name="case" checked={query.has("case")}>
        Case-sensitive
      </Checkbox>
    </>
  );
}

/**
 * The input for a revision or time. `read` is the result of parsing `value`. If that result is a Problem, it is shown
 * as the field's error.
 */
export function WhenField({
  request,
  name,
  label,
  value,
  read,
}: {
  readonly request: PageRequest;
  readonly name: string;
  readonly label: string;
  readonly value: string;
  readonly read: unknown;
}): Html {
  const problem = read instanceof Problem ? joinSentences(read.message, read.details.fix) : undefined;
  const moments = request.services.moments.list(request.call).map((moment) => moment.name);
  return (
    <Field label={`${label} (${request.zone})`} for={name} problem={problem}>
      <TextInput
        id={name}
        name={name}
        width={18}
        value={value}
        list={`${name}-choices`}
        placeholder="now, 812, 5 min ago"
        autocomplete="off"
        invalid={problem !== undefined}
        autofocus={problem !== undefined}
      />
      <datalist id={`${name}-choices`}>
        {[...moments, "5 min ago", "1 h ago", "1 d ago"].map((text) => (
          <option value={text} />
        ))}
      </datalist>
    </Field>
  );
}
