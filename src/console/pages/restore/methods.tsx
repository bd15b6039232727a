/** @jsxImportSource #console */
/** The choice of how to restore. No choice is preselected, and each is the same for every kind of source. */
import { plural } from "../../../base/text/format";
import type { Preview } from "../../../service/restore/preview";
import type { Counts } from "../../../service/restore/previews";
import { plainLine } from "../../../values/visible";
import { Section } from "../../components/boxes";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { parameter } from "../keys/list-url";
import { type Choice, Choices } from "./choices";
import { previewHref, readOnlyText } from "./common";

/** The least disruptive method comes first. A method that would do the same as an earlier one is left out. */
export function Methods(props: {
  readonly request: PageRequest;
  readonly preview: Preview;
  readonly prefix: Uint8Array;
  readonly counts: Counts;
}): Html {
  const { request, preview, prefix, counts } = props;
  const isWholeStore = prefix.length === 0;
  const scope = isWholeStore ? "all keys" : plainLine(prefix, 60);
  const hrefOf = (newer: "keep" | "delete"): string =>
    previewHref(preview, "/copy", { ...parameter("prefix", prefix), newer });
  const writes = [
    ...(counts.deleted > 0 ? [`Recreates ${plural(counts.deleted, "key")}.`] : []),
    ...(counts.changed > 0 ? [`Overwrites ${plural(counts.changed, "key")}.`] : []),
  ].join(" ");
  const newerKeys = `${plural(counts.added, "key")} created after the restore point`;
  const keeping: Choice = {
    text: counts.added === 0 ? `Restore ${scope}` : `Restore ${scope}, and keep newer keys`,
    href: hrefOf("keep"),
    icon: "rotate-ccw",
    help: `${writes} Deletes nothing.`,
  };
  const deleting: Choice = {
    text: `Restore ${scope}, and delete newer keys`,
    href: hrefOf("delete"),
    icon: "trash-2",
    help: (
      <>
        {writes} <strong class="deletes">{`Deletes ${newerKeys}.`}</strong>
      </>
    ),
  };
  const replacing: Choice = {
    text: "Replace the whole store, including leases",
    href: previewHref(preview, "/replace"),
    icon: "archive-restore",
    help: (
      <>
        For a new cluster, or if most of the data is wrong. Pauses writes, cancels watches and discards the
        history. {counts.added > 0 && <strong class="deletes">{`Deletes ${newerKeys}.`}</strong>}
      </>
    ),
  };
  const choices = [
    ...(counts.deleted + counts.changed > 0 ? [keeping] : []),
    ...(counts.added > 0 ? [deleting] : []),
    ...(isWholeStore && preview.origin.kind !== "history" ? [replacing] : []),
  ];
  if (choices.length === 0) return <></>;
  const readOnly = readOnlyText(request);
  if (readOnly !== undefined) return <p class="lead">{readOnly}</p>;
  return (
    <Section title="Choose what to preview" id="methods">
      <Choices of={choices} />
    </Section>
  );
}
