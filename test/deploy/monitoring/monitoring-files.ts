/** The alert rules and the dashboard's queries, and `promtool` to evaluate them. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse, stringify } from "yaml";
import { deploymentFiles } from "../../../src/deploy/files";
import { promtoolTool } from "../../tools/deploy-tools";
import { runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";

export interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels: { readonly severity: string };
  readonly annotations: {
    readonly summary: string;
    readonly description: string;
    readonly runbook_url: string;
  };
}

interface Dashboard {
  readonly panels: readonly { readonly targets?: readonly { expr: string; legendFormat?: string }[] }[];
  readonly templating: { readonly list: readonly { readonly query: string }[] };
}

const files = deploymentFiles("monitoring");
const rulesText = files.get("alerts.yaml")!;
const dashboard = JSON.parse(files.get("dashboard.json")!) as Dashboard;

export const alertRules = (parse(rulesText) as { groups: { rules: AlertRule[] }[] }).groups.flatMap(
  ({ rules }) => rules,
);

/** With Grafana's variables filled in. `label_values(selector, label)` is Grafana's own syntax. */
export const dashboardQueries = [
  ...dashboard.panels.flatMap(({ targets = [] }) => targets),
  ...dashboard.templating.list.flatMap(({ query }) => {
    const [, expr, label] = /^label_values\((.*), (\w+)\)$/.exec(query) ?? [];
    return expr === undefined ? [] : [{ expr, legendFormat: `{{${label}}}` }];
  }),
].map(({ expr, legendFormat = "" }) => ({
  expr: expr
    .replaceAll("$job", "keelson")
    .replaceAll("$namespace", ".*")
    .replaceAll("$__rate_interval", "5m"),
  legendFormat,
}));

/** Values in promtool's notation, one for each minute, by series. */
export type SeriesValues = Readonly<Record<string, string>>;

/** Values by metric, or undefined to remove it. A number is constant. */
export type Member = Readonly<Record<string, number | string | undefined>>;

export function seriesOf(
  members: readonly Member[],
  target = 'job="keelson",namespace="a"',
  minutes = 250,
): SeriesValues {
  return Object.fromEntries(
    members.flatMap((member, index) =>
      Object.entries(member).flatMap(([metric, value]) => {
        const [name, own] = metric.split(/[{}]/);
        const labels = [target, `instance="m${index}"`, ...(own === undefined ? [] : [own])].join();
        const values = typeof value === "number" ? `${value}+0x${minutes}` : value;
        return values === undefined ? [] : [[`${name}{${labels}}`, values]];
      }),
    ),
  );
}

export interface RuleTest {
  readonly name: string;
  readonly series: SeriesValues;
  readonly checks: readonly Check[];
}

interface Check {
  readonly expr: string;
  readonly eval_time: string;
  readonly exp_samples: readonly { readonly labels: string; readonly value: number }[];
}

/** Checks that exactly these alerts fire. */
export function firing(minute: number, alerts: readonly string[]): Check {
  return {
    expr: 'group by (alertname) (ALERTS{alertstate="firing"})',
    eval_time: `${minute}m`,
    exp_samples: alerts.map((alert) => ({ labels: `{alertname="${alert}"}`, value: 1 })),
  };
}

/** Runs `promtool test rules`. Throws with its report if a check fails. */
export function runRuleTests(tests: readonly RuleTest[], evaluationInterval = "1m"): string {
  const folder = scratchDir("promtool");
  const document = {
    rule_files: ["alerts.yaml"],
    evaluation_interval: evaluationInterval,
    tests: tests.map(({ name, series, checks }) => ({
      name,
      interval: "1m",
      input_series: Object.entries(series).map(([one, values]) => ({ series: one, values })),
      promql_expr_test: checks,
    })),
  };
  writeFileSync(join(folder, "alerts.yaml"), rulesText);
  writeFileSync(join(folder, "tests.yaml"), stringify(document));
  return runToEnd([promtoolTool.ensure(), "test", "rules", "tests.yaml"], { cwd: folder });
}
