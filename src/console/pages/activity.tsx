/** @jsxImportSource #console */
/** What clients do, and why the cluster is slow. `keelson top` shows the same figures. */
import type { ActivityView } from "../../service/status/activity/activity";
import type { WindowName } from "../../service/status/activity/windows";
import { activityLists, type ListName, trafficOf } from "../components/activity-tables";
import { NoticeBox } from "../components/boxes";
import { ChoiceLinks } from "../components/choice-links";
import { Live } from "../components/live";
import { formats } from "../components/plot";
import { Amount, CommandsSection, Fact, Facts } from "../components/values";
import type { Html } from "../html";
import type { Page, PageRequest } from "../page";
import { rangeNames, ranges } from "../plot-span";
import { address, type Query } from "../query";
import { countOf, exactSpan, millisecondsOf, plural, written } from "../../base/text/format";
import { findMember, nameOf, plainText, shortName } from "../words";
import { curl, keelson } from "./keys/commands";
import { memberArgument } from "./member-commands";
import { LimitSuspect } from "./quotas/links";
import { ActivityQuotas, listQuotas } from "./quotas/tables";

const windows = ["1m", ...rangeNames] as const;
const windowTexts = { "1m": "1 min", ...ranges };
const listNames = Object.keys(activityLists) as ListName[];
const firstRows = 6;

type ActivityFilter = {
  readonly range?: WindowName;
  readonly member?: string | undefined;
  readonly list?: ListName | undefined;
};
const href = (filter: ActivityFilter, more = {}): string => address("/ui/activity", { ...filter, ...more });

/** Lists of problems, and what the summary calls them. It has a section for each one that is not empty. */
const problemLists = {
  errors: "errors",
  slow: "slow requests",
  delays: "delayed clients",
  watchers: "slow watchers",
} as const;
const problemNames = Object.keys(problemLists) as (keyof typeof problemLists)[];
/** The lists that are not in the summary. Each is a page of its own. */
const otherLists = ["prefixes", "methods", "clients", "connections"] as const;

function Part({
  name,
  view,
  filter,
  hidesEmpty = false,
}: {
  readonly name: ListName;
  readonly view: ActivityView;
  readonly filter: ActivityFilter;
  readonly hidesEmpty?: boolean;
}): Html {
  const { title, lead, count, table } = activityLists[name];
  return (
    <Live id={`activity-${name}`} as="div" still>
      {(count(view) > 0 || !hidesEmpty) && (
        <section class="section held" id={name} data-wait>
          <header>
            <h2>{title}</h2>
            {count(view) > 0 && (
              <a href={href({ ...filter, list: name })} aria-label={`Show all: ${title}`}>
                Show all
              </a>
            )}
          </header>
          {lead && <p class="lead">{lead(view)}</p>}
          {(count(view) > 0 || lead === undefined) && table(view, firstRows)}
        </section>
      )}
    </Live>
  );
}

function wholeList(name: ListName, view: ActivityView, filter: ActivityFilter, query: Query): Html {
  const { lead, table } = activityLists[name];
  const by = query.text("sort") ?? "";
  const sorting = {
    by,
    descending: !query.has("ascending"),
    // Sort descending first. A second click on the same column reverses the order.
    href: (sort: string, descending: boolean) =>
      href(filter, { sort, ascending: sort === by && !descending }),
  };
  return (
    <Live id="list" as="div" still>
      <section class="section held" data-wait>
        <header class="muted">{lead?.(view)}</header>
        {table(view, Infinity, sorting)}
      </section>
    </Live>
  );
}

/**
 * Caches the HTML of the lists. The view is enough as the cache key, because each ActivityView belongs to exactly one
 * time range and one choice of member.
 */
const rendered = new WeakMap<ActivityView, Html>();

function mainLists(view: ActivityView, filter: ActivityFilter): Html {
  return rendered.getOrInsertComputed(view, () => (
    <>
      <Part name="load" view={view} filter={filter} />
      {problemNames.map((name) => (
        <Part name={name} view={view} filter={filter} hidesEmpty />
      ))}
      <Part name="keys" view={view} filter={filter} />
    </>
  ));
}

/** Such as "No errors or slow watchers." */
function absentProblems(view: ActivityView): string {
  const absent = problemNames
    .filter((name) => activityLists[name].count(view) === 0)
    .map((name) => problemLists[name]);
  const last = absent.pop();
  return last === undefined ? "" : ` No ${absent.join(", ")}${absent.length === 0 ? "" : " or "}${last}.`;
}

function Summary({ view }: { readonly view: ActivityView }): Html {
  const { total, errorsPerSecond, coveredMs, members, restricted, counts, slowMs } = view;
  const silent = members.filter(({ answered }) => !answered).map(nameOf);
  return (
    <>
      {silent.length > 0 && <NoticeBox tone="warn" title={`No activity data from ${silent.join(", ")}.`} />}
      <Facts class="key-facts figures">
        <Fact label="Requests" help={`${countOf(total.requests)} in the last ${exactSpan(coveredMs)}`}>
          <Amount of={formats.rate(total.perSecond)} />
        </Fact>
        <Fact label="Traffic">
          <Amount of={trafficOf(total.bytesPerSecond)} />
        </Fact>
        <Fact label="Errors">
          <Amount of={formats.rate(errorsPerSecond)} />
        </Fact>
        <Fact label="Slow requests" help={`${written(millisecondsOf(slowMs))} or longer`}>
          {countOf(counts.slowRequests)}
        </Fact>
      </Facts>
      <p class="muted">
        {absentProblems(view)}
        {total.samples < total.requests &&
          ` Values by client and key are estimated from ${plural(total.samples, "sample")}.`}
        {restricted && " Showing only your own requests and keys that you can read."}
      </p>
    </>
  );
}

/** A section with the slow requests of one member in the last hour. */
export async function slowRequestsOf({ services, call }: PageRequest, member: string): Promise<Html> {
  return (
    <Part
      name="slow"
      view={await services.activity.view("1h", BigInt(`0x${member}`), call)}
      filter={{ range: "1h", member }}
    />
  );
}

export const activity: Page = {
  path: "/activity",
  memory: "medium",
  section: "activity",
  permission: "user",
  live: true,
  async render(request) {
    const { services, call, query, origin } = request;
    const {
      members,
      verdict: { slowness },
    } = services.status.view(call);
    const problems: string[] = [];
    const chosen = <Word extends string>(name: string, words: readonly Word[]): Word | undefined => {
      const word = words.find((one) => one === query.text(name));
      if (word === undefined && query.has(name))
        problems.push(`The ${name} must be one of ${words.join(", ")}.`);
      return word;
    };
    const range = chosen("range", windows) ?? "5m";
    const only = findMember({ members }, query.text("member"));
    if (only === undefined && query.has("member"))
      problems.push(`The member must be one of ${members.map(nameOf).join(", ")}.`);
    const member = only?.id;
    const name = only && memberArgument({ members }, only);
    const list = chosen("list", listNames);
    const filter = { range, member, list };
    const view = await services.activity.view(
      range,
      member === undefined ? undefined : BigInt(`0x${member}`),
      call,
    );
    const choices = [
      { id: undefined, text: "All members" },
      ...members.map((one) => ({ id: one.id, text: shortName(nameOf(one), 16) })),
    ];
    return {
      title: list === undefined ? "Activity" : activityLists[list].title,
      ...(list && { trail: [{ text: "Activity", href: href({ range, member }) }] }),
      actions: (
        <>
          {members.length > 1 && (
            <ChoiceLinks
              label="Member"
              of={choices.map(({ id, text }) => ({
                text,
                href: href({ ...filter, member: id }),
                chosen: id === member,
              }))}
            />
          )}
          <ChoiceLinks
            label="Range"
            of={windows.map((name) => ({
              text: windowTexts[name],
              href: href({ ...filter, range: name }),
              chosen: name === range,
            }))}
          />
        </>
      ),
      body: (
        <>
          <Live id="summary" as="div" class="stack" still>
            {problems.map((problem) => (
              <NoticeBox tone="warn" title={problem} />
            ))}
            {slowness && (
              <NoticeBox tone="warn" title={`Slow: ${plainText(slowness.sentence)}`}>
                <p>{plainText(slowness.fix)}</p>
                <LimitSuspect of={slowness} />
                <p class="muted">
                  This warning reflects the current load. The statistics below cover the whole selected
                  period.
                </p>
              </NoticeBox>
            )}
            <Summary view={view} />
          </Live>
          <div class="activity-views">
            <ChoiceLinks
              label="View"
              of={[undefined, ...otherLists].map((one) => ({
                text: one === undefined ? "Summary" : activityLists[one].title,
                href: href({ ...filter, list: one }),
                chosen: one === list,
              }))}
            />
          </div>
          {list === undefined ? (
            <>
              {mainLists(view, filter)}
              <Live id="quotas" as="div" still>
                <ActivityQuotas list={await listQuotas(request)} />
              </Live>
            </>
          ) : (
            wholeList(list, view, filter, query)
          )}
          <CommandsSection
            of={[
              keelson(request, `top --window ${range}${name === undefined ? "" : ` --member ${name}`}`),
              curl(origin, address("/activity", { window: range, member: name })),
            ]}
          />
        </>
      ),
    };
  },
};
