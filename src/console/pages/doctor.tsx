/** @jsxImportSource #console */
/** The checks of `keelson doctor` for the running cluster. Each problem links to the page where it is fixed. */
import { examineCluster } from "../../service/status/doctor/cluster";
import { type Finding, findingCounts, severityOf } from "../../service/status/doctor/findings";
import { clusterReport } from "../../service/status/collect-report";
import { Section } from "../components/boxes";
import { LinkButton } from "../components/button";
import { Prose } from "../components/prose";
import { State } from "../components/state";
import { type Column, Table } from "../components/table";
import { Commands, ExactTime } from "../components/values";
import type { Child } from "../html";
import type { Page } from "../page";
import { type CheckLinks, conditionChecks } from "./conditions";
import { curl, keelson } from "./keys/commands";

/** In the order in which findings are listed. */
const severities = {
  fail: { tone: "bad", label: "Failed" },
  warn: { tone: "warn", label: "Warning" },
  unknown: { tone: "muted", label: "Not checked" },
  info: { tone: "muted", label: "Info" },
  ok: { tone: "ok", label: "Passed" },
} as const;

export const checks: CheckLinks = {
  /** Unreachable, fenced or lagging members, no leader, or too few or an even number of voting members. */
  quorum: ["Quorum", "Open Members", "/ui/members"],
  /** A cluster that is paused, below its intended size, or waiting. */
  managed: ["Managed mode", "Open Members", "/ui/members#managed"],
  /** Active alarms. */
  alarms: ["Alarms", "Show alarms", "/ui/"],
  /** A migration, restore or stall that blocks clients, or a high error rate. */
  clients: ["Clients", "Show errors", "/ui/activity?range=1m&list=errors"],
  /** High latency, and its cause. */
  speed: ["Latency", "Open Activity", "/ui/activity?range=1m"],
  /** Unresponsive endpoints, or members that cannot reach each other. */
  ports: ["Network", "Open Members", "/ui/members"],
  /** Members with different versions or settings. */
  versions: ["Versions and settings", "Open Members", "/ui/members"],
  ...conditionChecks,
};

function columnsOf(mayOpen: (href: string) => boolean): Column<Finding>[] {
  const details = ({ check, text, fix }: Finding): Child => {
    const [, link, href] = checks[check] ?? [];
    return (
      <>
        <p>
          <Prose text={text} />
        </p>
        {fix !== undefined && (
          <p class="muted">
            <Prose text={fix} /> {href !== undefined && mayOpen(href) && <a href={href}>{link}</a>}
          </p>
        )}
      </>
    );
  };
  return [
    { head: "Check", names: true, cell: ({ check }) => checks[check]?.[0] ?? check },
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
  section: "doctor",
  permission: "user",
  async render(request) {
    const { services, call, origin, nowMs } = request;
    const rank = (finding: Finding): number => Object.keys(severities).indexOf(severityOf(finding));
    const findings = examineCluster({ overview: await clusterReport(services, call, true) });
    return {
      title: "Doctor",
      actions: (
        <LinkButton href="/ui/doctor" icon="refresh-cw">
          Run checks again
        </LinkButton>
      ),
      body: (
        <>
          <div class="stack">
            <p>
              {findingCounts(findings)}.{" "}
              <span class="muted">
                Checked at <ExactTime atMs={nowMs} nowMs={nowMs} />.
              </span>
            </p>
            <Table
              caption="Results of the checks"
              class="findings"
              columns={columnsOf(request.mayOpen)}
              rows={findings.toSorted((a, b) => rank(a) - rank(b))}
            />
            <Commands of={[keelson(request, "doctor"), curl(origin, "/doctor")]} />
          </div>
          <Section
            title="Checks that require the CLI"
            lead="The command above also checks that the endpoints are reachable from your machine. To check the data directory, disk, ports and certificates of a stopped member, run the following command on its host."
          >
            <Commands title="" of={[{ tool: "keelson", text: "keelson doctor DATA_DIRECTORY" }]} />
          </Section>
        </>
      ),
    };
  },
};
