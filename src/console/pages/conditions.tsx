/** @jsxImportSource #console */
/** The list of conditions on the Overview page. */
import type { Condition } from "../../base/domain/condition";
import { entryOf } from "../../base/domain/condition-table";
import { spanOf, written } from "../../base/text/format";
import {
  conditionCounts,
  outcomeLabels,
  outcomeOf,
  outcomes,
  sentenceOf,
  shownGroups,
} from "../../service/status/conditions/list";
import { Disclosure, Section } from "../components/boxes";
import { Live } from "../components/live";
import { Prose, ProseParagraph } from "../components/prose";
import { State } from "../components/state";
import { type Column, Table } from "../components/table";
import type { Child, Html } from "../html";

const tones = {
  failed: "bad",
  overdue: "warn",
  warning: "warn",
  "not-checked": "muted",
  verified: "ok",
} as const;

type Group = readonly Condition[];

export function Rating({ of }: { readonly of: Condition }): Html {
  return <State tone={tones[outcomeOf(of)]}>{outcomeLabels[outcomeOf(of)]}</State>;
}

/** The age of the oldest evidence. Seconds are left out, so that the table is not sent again every second. */
function ageOf(group: Group, nowMs: number): string {
  const ageMs = nowMs - Math.min(...group.map(({ verifiedAt = "" }) => Date.parse(verifiedAt)));
  if (Number.isNaN(ageMs)) return "";
  return ageMs < 60_000 ? "just now" : `${written(spanOf(ageMs))} ago`;
}

/** A check's result and its remedy. `children` are appended to the remedy. */
export function Result(props: {
  readonly text: string;
  readonly remedy: string | undefined;
  readonly children?: Child;
}): Html {
  return (
    <>
      <ProseParagraph text={props.text} />
      {props.remedy !== undefined && (
        <p class="muted">
          <Prose text={props.remedy} /> {props.children}
        </p>
      )}
    </>
  );
}

function columnsOf(nowMs: number): Column<Group>[] {
  return [
    { head: "Condition", names: true, cell: ([one]) => entryOf(one!.name)?.title ?? one!.name },
    {
      head: "State",
      bare: true,
      priority: 1,
      cell: ([one]) => <Rating of={one!} />,
    },
    {
      head: "Last verified",
      priority: 3,
      cell: (group) => <span class="muted nowrap">{ageOf(group, nowMs)}</span>,
    },
    {
      head: "Details",
      bare: true,
      cell: (group) => <Result text={sentenceOf(group)} remedy={group[0]!.remedy} />,
    },
  ];
}

/** The list starts collapsed, because the page above it already has every failure and warning. */
export function Conditions({ of, nowMs }: { readonly of: Group; readonly nowMs: number }): Html {
  const rank = ([one]: Group): number => outcomes.indexOf(outcomeOf(one!));
  const rows = shownGroups(of).sort((a, b) => rank(a) - rank(b));
  return (
    <Section title="Conditions">
      <Disclosure summary={<Live id="condition-counts">{conditionCounts(of)}</Live>}>
        <Live id="conditions" as="div" still>
          <Table caption="States of the conditions" class="findings" columns={columnsOf(nowMs)} rows={rows} />
        </Live>
      </Disclosure>
    </Section>
  );
}
