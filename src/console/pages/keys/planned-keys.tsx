/** @jsxImportSource #console */
/**
 * The counts and the first keys in a plan's preview. The labels describe what will happen, because in an undo "Added"
 * or "Deleted" could be mistaken for the change that is being undone.
 */
import { bytesOf, countOf, plural } from "../../../base/text/format";
import { kubernetesPart } from "../../../bulk/store";
import type { WritePlan } from "../../../bulk/write-plan";
import { Tag } from "../../components/state";
import { Amount, Bytes, Fact } from "../../components/values";
import type { Html } from "../../html";
import type { About } from "./plan";

interface Previewed {
  readonly plan: WritePlan;
  readonly about: About;
}

export function PlanCounts({ plan: { created, changed, deleted, same, skipped }, about }: Previewed): Html {
  if (about.verb === "Rename") {
    const overwritten = changed - skipped;
    const help = [
      overwritten > 0 && `${countOf(overwritten)} will overwrite a key`,
      same > 0 && `${countOf(same)} already at the destination`,
    ];
    return (
      <>
        <Fact label="To move" help={help.filter(Boolean).join(", ") || undefined}>
          {countOf(created + overwritten + same)}
        </Fact>
        <Fact label="To stay" help={skipped > 0 ? "the destination exists" : undefined}>
          {countOf(skipped)}
        </Fact>
      </>
    );
  }
  return (
    <>
      <Fact label="To create">{countOf(created)}</Fact>
      <Fact label={skipped > 0 ? "To skip" : "To overwrite"}>{countOf(changed)}</Fact>
      {deleted > 0 && <Fact label="To delete">{countOf(deleted)}</Fact>}
      <Fact label="Unchanged">{countOf(same)}</Fact>
    </>
  );
}

const verbs = { new: "Create", overwritten: "Overwrite", skipped: "Skip", deleted: "Delete", merged: "Move" };
const renameVerbs = { ...verbs, new: "Move", skipped: "Stay" };
const renameReasons: Readonly<Record<string, string>> = {
  overwritten: ", which exists and is replaced",
  skipped: ", which exists with another value or lease",
  merged: ", which already has this value, so only the old key is deleted",
};

export function PlannedKeys({ plan, about }: Previewed): Html {
  const { created, changed, deleted, same, skipped, first, firstMerged, objects } = plan;
  const rows = [...first, ...firstMerged];
  const more = created + changed + deleted + (firstMerged.length > 0 ? same : 0) - rows.length;
  if (rows.length === 0) return <></>;
  return (
    <ul class="first-keys" aria-label="Affected keys">
      {rows.map(({ key, source, kind, bytes, value }) => {
        const effect = kind !== "changed" ? kind : skipped > 0 ? "skipped" : "overwritten";
        return (
          <li>
            <Bytes of={source ?? key} />
            <Tag>
              {objects?.forecast.isWithheld(key) === true ? "Skip" : (source ? renameVerbs : verbs)[effect]}
            </Tag>
            <Amount of={bytesOf(bytes)} />
            {source !== undefined && (
              <span class="second-line">
                {effect === "skipped" ? "not to " : "to "}
                <Bytes of={key} />
                {renameReasons[effect]}
              </span>
            )}
            {about.showsValues === true && value !== undefined && (
              <span class="second-line">
                {kubernetesPart(key) === "secret" ? "Secret (hidden)" : <Bytes of={value} bytesMax={80} />}
              </span>
            )}
          </li>
        );
      })}
      {more > 0 && <li class="muted">{`and ${plural(more, "more key")}`}</li>}
    </ul>
  );
}
