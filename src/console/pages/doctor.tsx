/** @jsxImportSource #console */
/** The checks of `keelson doctor` for the running cluster. Each problem links to the page where it is fixed. */
import type { Condition } from "../../base/domain/condition";
import { entryOf } from "../../base/domain/condition-table";
import { plural } from "../../base/text/format";
import { conditionCounts, grouped, isProblem } from "../../service/status/conditions/list";
import { examinedConditions } from "../../service/status/doctor";
import { clusterReport } from "../../service/status/collect-report";
import { Disclosure } from "../components/boxes";
import { LinkButton } from "../components/button";
import { type Column, Table } from "../components/table";
import { Commands, ExactTime } from "../components/values";
import type { Child } from "../html";
import type { Page } from "../page";
import { Rating, Result } from "./conditions";
import { curl, keelson } from "./keys/commands";

function columnsOf(mayOpen: (href: string) => boolean): Column<Condition>[] {
  const details = ({ name, text, remedy }: Condition): Child => {
    const [link, href] = entryOf(name)?.page ?? [];
    return (
      <Result text={text} remedy={remedy}>
        {href !== undefined && mayOpen(href) && <a href={href}>{link}</a>}
      </Result>
    );
  };
  return [
    { head: "Check", names: true, cell: ({ name }) => entryOf(name)?.title ?? name },
    { head: "Result", bare: true, priority: 1, cell: (one) => <Rating of={one} /> },
    { head: "Details", bare: true, cell: details },
  ];
}

export const doctor: Page = {
  path: "/doctor",
  memory: "medium",
  section: "doctor",
  permission: "user",
  async render(request) {
    const { services, call, origin, nowMs } = request;
    const all = examinedConditions({ overview: await clusterReport(services, call, true) });
    const {
      problems = [],
      verified: passed = [],
      "not-checked": unchecked = [],
    } = Object.groupBy(grouped(all).flat(), (one) =>
      isProblem(one) || one.reason === "single-member" ? "problems" : one.state,
    );
    const tableOf = (caption: string, rows: readonly Condition[]): Child => (
      <Table caption={caption} class="findings" columns={columnsOf(request.mayOpen)} rows={rows} />
    );
    const folded = (summary: string, rows: readonly Condition[]): Child =>
      rows.length > 0 && <Disclosure summary={summary}>{tableOf(summary, rows)}</Disclosure>;
    return {
      title: "Doctor",
      actions: (
        <LinkButton href="/ui/doctor" icon="refresh-cw">
          Run checks again
        </LinkButton>
      ),
      body: (
        <div class="stack">
          <p>
            {conditionCounts(all)}.{" "}
            <span class="muted">
              Checked at <ExactTime atMs={nowMs} nowMs={nowMs} />.
            </span>
          </p>
          {problems.length > 0 && tableOf("Failures and warnings", problems)}
          {folded(`${plural(passed.length, "check")} passed`, passed)}
          {folded(`${plural(unchecked.length, "check")} did not apply or had no result yet`, unchecked)}
          <Disclosure summary="Check a stopped member">
            <p>To check its data directory, disk, ports and certificates, run this command on its host.</p>
            <Commands title="" of={[{ tool: "keelson", text: "keelson doctor DATA_DIRECTORY" }]} />
          </Disclosure>
          <Commands of={[keelson(request, "doctor"), curl(origin, "/doctor")]} />
        </div>
      ),
    };
  },
};
