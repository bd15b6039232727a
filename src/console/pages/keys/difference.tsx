/** @jsxImportSource #console */
/** Shows what changed in a value, in full or briefly. */
import { DiffView } from "../../components/content";
import { Tag } from "../../components/state";
import { Bytes } from "../../components/values";
import type { Html } from "../../html";
import { pacer } from "../../../api/pacer";
import { bytesOf, plural, written } from "../../../base/text/format";
import type { Changes, Value } from "../../../values/value-difference";
import { shortValue } from "../../../values/short-value";
import { briefDifference, valueDifference } from "../../../values/value-work";
import { kubernetesPart } from "../../../bulk/store";

const changeNames = { created: "Added", changed: "Changed", deleted: "Deleted" } as const;

export function ChangeTag({ kind }: { readonly kind: keyof typeof changeNames }): Html {
  return <Tag>{changeNames[kind]}</Tag>;
}

function Fields({ of: { first, count } }: { readonly of: Changes }): Html {
  return (
    <ul class="field-changes">
      {first.map(({ path, before, after }) => (
        <li>
          {path !== "" && <Bytes of={Buffer.from(path)} />}
          {before !== undefined && (
            <del>
              <Bytes of={Buffer.from(before)} bytesMax={200} excerpt />
            </del>
          )}
          {before !== undefined && after !== undefined && <span class="muted">→</span>}
          {after !== undefined && (
            <ins>
              <Bytes of={Buffer.from(after)} bytesMax={200} excerpt />
            </ins>
          )}
        </li>
      ))}
      {count > first.length && <li class="muted">{`and ${plural(count - first.length, "more change")}`}</li>}
    </ul>
  );
}

/** Renders the full diff of two values: changed fields, then lines. Kubernetes objects are compared as YAML. */
export async function difference(before: Value, after: Value, label: string): Promise<Html> {
  const { fields, lines } = await valueDifference(before, after);
  return (
    <>
      {fields !== undefined && <Fields of={fields} />}
      <DiffView of={lines} label={label} />
    </>
  );
}

const shortCharactersMax = 80;

/** The start of a value on one line. The value of a Secret is never shown. */
export function ShortValue({
  keyBytes,
  value,
}: {
  readonly keyBytes: Uint8Array;
  readonly value: Uint8Array;
}): Html {
  const short =
    kubernetesPart(keyBytes) === "secret"
      ? { note: "Secret (hidden)" }
      : shortValue(value, shortCharactersMax);
  return "note" in short ? (
    <span class="short-value muted">{short.note}</span>
  ) : (
    <span class="short-value">
      <Bytes of={Buffer.from(short.text)} bytesMax={4 * shortCharactersMax + 3} excerpt />
    </span>
  );
}

const briefBytesMax = 32 * 1024;
const listBytesMax = 256 * 1024;

/** Returns a function that renders a short diff for each row of a list. For large values it shows only sizes. */
export function briefDifferences(
  rowsMax = Infinity,
  bytesMax = listBytesMax,
): (key: Uint8Array, before: Value, after: Value) => Promise<Html> {
  const pace = pacer();
  let leftBytes = bytesMax;
  return async (key, before, after) => {
    await pace();
    const values = [before, after].filter((value) => value !== undefined);
    const sizes = values.map(({ length }) => written(bytesOf(length))).join(" → ");
    const note = (text: string): Html => <span class="muted">{text}</span>;
    if (kubernetesPart(key) === "secret") return note("Secret (hidden)");
    if (before !== undefined && after !== undefined && Buffer.compare(before, after) === 0)
      return note("Value unchanged");
    const bytes = (before?.length ?? 0) + (after?.length ?? 0);
    if (bytes === 0 || bytes > Math.min(briefBytesMax, leftBytes)) return note(sizes);
    leftBytes -= bytes;
    const changes = await briefDifference(before, after);
    if (changes === "kubernetes") return note(`Kubernetes object, ${sizes}`);
    return changes === "binary" ? (
      note(`Binary, ${sizes}`)
    ) : (
      <Fields of={{ ...changes, first: changes.first.slice(0, rowsMax) }} />
    );
  };
}
