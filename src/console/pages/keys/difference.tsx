/** @jsxImportSource #console */
/** What changed in a value: by field for JSON and Kubernetes objects, otherwise by line. */
import { isUtf8 } from "node:buffer";
import { emptyBytes } from "../../../bytes";
import { DiffView } from "../../components/content";
import { Bytes } from "../../components/values";
import type { Html } from "../../html";
import { pacer } from "../../pacer";
import { bytesOf, plural, written } from "../../text";
import { decode } from "../../values/decoders";
import { type FieldChange, fieldChanges, parsedJson } from "../../values/field-diff";
import { isKubernetes, readObject } from "../../values/kubernetes/object";
import { diffOf } from "../../values/line-diff";
import { kubernetesPart } from "./store";

/** A key's value on one side of a comparison. Undefined if the key does not exist on that side. */
type Value = Uint8Array | undefined;

async function structureOf(value: Uint8Array): Promise<unknown> {
  if (!isKubernetes(value)) return parsedJson(value);
  const read = await readObject(value);
  return typeof read === "string" ? undefined : read.object;
}

/** The changed fields of a JSON or Kubernetes value. Undefined for other values, or if only the formatting differs. */
async function changesOf(before: Value, after: Value): Promise<FieldChange[] | undefined> {
  if (before === undefined || after === undefined) return undefined;
  const changes = fieldChanges(await structureOf(before), await structureOf(after));
  return changes?.length === 0 ? undefined : changes;
}

function Fields({
  changes,
  rowsMax,
}: {
  readonly changes: readonly FieldChange[];
  readonly rowsMax: number;
}): Html {
  return (
    <ul class="field-changes">
      {changes.slice(0, rowsMax).map(({ path, before, after }) => (
        <li>
          {path !== "" && <Bytes of={Buffer.from(path)} />}
          {before !== undefined && (
            <del>
              <Bytes of={Buffer.from(before)} bytesMax={200} />
            </del>
          )}
          {before !== undefined && after !== undefined && <span class="muted">→</span>}
          {after !== undefined && (
            <ins>
              <Bytes of={Buffer.from(after)} bytesMax={200} />
            </ins>
          )}
        </li>
      ))}
      {changes.length > rowsMax && (
        <li class="muted">{`and ${plural(changes.length - rowsMax, "more change")}`}</li>
      )}
    </ul>
  );
}

/** Renders the full diff of two values: changed fields, then lines. Kubernetes objects are compared as YAML. */
export async function difference(before: Value, after: Value, label: string): Promise<Html> {
  const readable = async (value: Uint8Array = emptyBytes): Promise<Uint8Array> => {
    const decoded = isKubernetes(value) ? await decode(value, "kubernetes") : undefined;
    return decoded?.ok === true ? decoded.bytes : value;
  };
  const changes = await changesOf(before, after);
  const diff = diffOf(await readable(before), await readable(after));
  return (
    <>
      {changes !== undefined && <Fields changes={changes} rowsMax={50} />}
      <DiffView
        of={diff.added + diff.removed > 0 ? diff : diffOf(before ?? emptyBytes, after ?? emptyBytes)}
        label={label}
      />
    </>
  );
}

const briefRowsMax = 4;
const briefBytesMax = 32 * 1024;
const listBytesMax = 256 * 1024;

/** Returns a function that renders a short diff for each row of a list. For large values it shows only sizes. */
export function briefDifferences(): (key: Uint8Array, before: Value, after: Value) => Promise<Html> {
  const pace = pacer();
  let leftBytes = listBytesMax;
  return async (key, before, after) => {
    await pace();
    const values = [before, after].filter((value) => value !== undefined);
    const sizes = values.map(({ length }) => written(bytesOf(length))).join(" → ");
    const note = (text: string): Html => <span class="muted">{text}</span>;
    if (kubernetesPart(key) === "secret") return note("A secret: hidden");
    if (before !== undefined && after !== undefined && Buffer.compare(before, after) === 0)
      return note("The same value");
    const bytes = (before?.length ?? 0) + (after?.length ?? 0);
    if (bytes === 0 || bytes > Math.min(briefBytesMax, leftBytes)) return note(sizes);
    leftBytes -= bytes;
    const changes = await changesOf(before, after);
    if (changes !== undefined) return <Fields changes={changes} rowsMax={briefRowsMax} />;
    if (values.some(isKubernetes)) return note(`Kubernetes object, ${sizes}`);
    if (values.some((value) => value.includes(0) || !isUtf8(value))) return note(`Binary, ${sizes}`);
    const { lines } = diffOf(before ?? emptyBytes, after ?? emptyBytes);
    const [removed = [], added = []] = ["removed", "added"].map((wanted) =>
      lines
        .filter(({ kind }) => kind === wanted)
        .map((line) => Buffer.from(line.bytes).toString().replace(/\n$/, "")),
    );
    const pairs = Array.from({ length: Math.max(removed.length, added.length) }, (_, at) => ({
      path: "",
      before: removed[at],
      after: added[at],
    }));
    return <Fields changes={pairs} rowsMax={briefRowsMax} />;
  };
}
