/** @jsxImportSource #console */
/** The checks of `keelson doctor` for the running cluster. Each problem links to the page where it is fixed. */
import { entryOf } from "../../base/domain/condition-table";
import { plural } from "../../base/text/format";
import { examineCluster, type Finding, severityOf, triaged } from "../../service/status/doctor";
import { clusterReport } from "../../service/status/collect-report";
import { Disclosure } from "../components/boxes";
import { LinkButton } from "../components/button";
import { State } from "../components/state";
import { type Column, Table } from "../components/table";
import { Commands, ExactTime } from "../components/values";
import type { Child } from "../html";
import type { Page } from "../page";
import { Result } from "./conditions";
import { curl, keelson } from "./keys/commands";

const severities = {
  fail: { tone: "bad", label: "Failed" },
  warn: { tone: "warn", label: "Warning" },
  unknown: { tone: "muted", label: "Not checked" },
  info: { tone: "muted", label: "Info" },
  ok: { tone: "ok", label: "Passed" },
} as const;

function columnsOf(mayOpen: (href: string) => boolean): Column<Finding>[] {
  const details = ({ check, text, fix }: Finding): Child => {
    const [link, href] = entryOf(check)?.page ?? [];
    return (
      <Result text={text} remedy={fix}>
        {href !== undefined && mayOpen(href) && <a href={href}>{link}</a>}
      </Result>
    );
  };
  return [
    { head: "Check", names: true, cell: ({ check }) => entryOf(check)?.title ?? check },
    {
      head: "Result",
      bare: true,
      priority: 1,
      cell(finding) {
        const { tone, label } = severities[severityOf(finding)];
        return <State tone={tone}>{label}</State>;
      },
    },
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
    const findings = examineCluster({ overview: await clusterReport(services, call, true) });
    const { counts, problems, unchecked, passed } = triaged(findings);
    const tableOf = (caption: string, rows: readonly Finding[]): Child => (
      <Table caption={caption} class="findings" columns={columnsOf(request.mayOpen)} rows={rows} />
    );
    const folded = (summary: string, rows: readonly Finding[]): Child =>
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
            {counts}.{" "}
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
