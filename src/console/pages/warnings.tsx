/** @jsxImportSource #console */
/**
 * The warnings on the Overview page. They do not change the verdict, so the verdict does not list them. Each is shown
 * below the figure that caused it, or below the verdict if the page has no such figure.
 */
import type { Condition } from "../../base/domain/condition";
import { type ConditionName, entryOf } from "../../base/domain/condition-table";
import { plural } from "../../base/text/format";
import { grouped, outcomeOf, sentenceOf } from "../../service/status/conditions/list";
import { Icon } from "../components/icon";
import { Live } from "../components/live";
import { Prose } from "../components/prose";
import { State } from "../components/state";
import type { Html } from "../html";

type Place = "verdict" | "members" | "data";

const placesOfFigures: ReadonlyMap<string, Place> = new Map<ConditionName, Place>([
  ["disk", "members"],
  ["clock", "members"],
  ["space", "data"],
  ["compaction", "data"],
  ["backup", "data"],
]);

const placeOf = (name: string): Place => placesOfFigures.get(name) ?? "verdict";
const titleOf = (name: string): string => entryOf(name)?.title ?? name;

/** The warnings by the name of their condition. Members may report different ones for the same condition. */
function warningsIn(conditions: readonly Condition[]): [name: string, warnings: Condition[]][] {
  const warnings = conditions.filter((condition) => outcomeOf(condition) === "warning");
  return [...Map.groupBy(warnings, ({ name }) => name)];
}

/** One line beside the verdict, because the figures may be further down the page. */
export function WarningSummary({ of }: { readonly of: readonly Condition[] }): Html {
  const names = warningsIn(of).map(([name]) => name);
  if (names.length === 0) return <></>;
  return (
    <p class="warning-summary">
      <State tone="warn">{`${plural(names.length, "warning")}:`}</State>{" "}
      {names.map((name, at) => (
        <>
          {at > 0 && ", "}
          <a href={`#live-warnings-${placeOf(name)}`}>{titleOf(name)}</a>
        </>
      ))}
    </p>
  );
}

export function Warnings({ of, at }: { readonly of: readonly Condition[]; readonly at: Place }): Html {
  return (
    <Live id={`warnings-${at}`} as="div" class="warnings" still>
      {warningsIn(of)
        .filter(([name]) => placeOf(name) === at)
        .map(([name, warnings]) => (
          <Warning name={name} of={warnings} />
        ))}
    </Live>
  );
}

function Warning({ name, of }: { readonly name: string; readonly of: readonly Condition[] }): Html {
  const byRemedy = Map.groupBy(grouped(of), ([first]) => first!.remedy ?? "");
  const [link, href] = entryOf(name)?.page ?? [];
  return (
    <div>
      <Icon name="triangle-alert" />
      <p>
        <strong>{`${titleOf(name)}: `}</strong>
        {Array.from(byRemedy, ([remedy, groups]) => (
          <>
            <Prose text={groups.map(sentenceOf).join(" ")} />{" "}
            <span class="muted">
              <Prose text={remedy} />
            </span>{" "}
          </>
        ))}
        {href !== undefined && href !== "/ui/" && <a href={href}>{link}</a>}
      </p>
    </div>
  );
}
