/** Compares the alert rules and the dashboard with what running members export. */
import { expect } from "bun:test";
import { alertRules, dashboardQueries, firing, runRuleTests } from "./monitoring-files";

interface Sample {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: string;
}

/** Prometheus adds these. */
const targetLabels = new Set(["job", "instance", "namespace"]);

const matchersIn = (text = "") => [...text.matchAll(/(\w+)(?:=~|!~|!=|=)"([^"]*)"/g)];

function samplesOf(instance: string, text: string): Sample[] {
  const lines = `${text}\nup 1`.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm);
  return Array.from(lines, ([, name, own, value]): Sample => ({
    name: name!,
    labels: {
      ...Object.fromEntries(matchersIn(own).map(([, key, one]) => [key, one])),
      job: "keelson",
      instance,
    },
    value: value!,
  }));
}

/** The metrics that a query selects, each with the label values that it names. */
function selectorsOf(expr: string): { name: string; values: [label: string, value: string][] }[] {
  const selectors = expr.replaceAll(/"[^"]*"|\b(?:by|without) \([^)]*\)/g, (text) =>
    text[0] === '"' ? text : "",
  );
  return Array.from(selectors.matchAll(/\b(up|\w+_\w+)\b(?!\()(?:\{([^}]*)\})?/g), ([, name, matchers]) => ({
    name: name!,
    values: matchersIn(matchers)
      .filter(([, label]) => !targetLabels.has(label!))
      .flatMap(([, label, values]) => values!.split("|").map((value): [string, string] => [label!, value])),
  }));
}

/** Lists the metrics, labels and label values that a query or its texts use, and that no sample has. */
function unknownNames(expr: string, texts: string, samples: readonly Sample[]): string[] {
  const selectors = selectorsOf(expr);
  const selected = samples.filter((sample) => selectors.some(({ name }) => name === sample.name));
  const labels = [
    ...(expr.match(/(?<=\b(?:by|without|on) \()[^)]*/g) ?? []).flatMap((list) => list.split(", ")),
    ...(texts.match(/(?<=\$labels\.|\{\{)\w+/g) ?? []),
  ];
  return [
    ...selectors.flatMap(({ name, values }) => {
      const own = selected.filter((sample) => sample.name === name);
      const missing = values.filter(
        ([label, value]) => !own.some((sample) => sample.labels[label] === value),
      );
      return own.length === 0 ? [name] : missing.map(([label, value]) => `${name}{${label}="${value}"}`);
    }),
    ...labels.filter((label) => !targetLabels.has(label) && !selected.some((one) => label in one.labels)),
  ];
}

/** `scrapes` has the text of `/metrics` by instance, for all members of a healthy cluster with TLS and backups. */
export function expectMonitoringFits(scrapes: Readonly<Record<string, string>>): void {
  const samples = Object.entries(scrapes).flatMap(([instance, text]) => samplesOf(instance, text));
  const queries = [
    ...alertRules.map(({ expr, annotations }) => [expr, Object.values(annotations).join()] as const),
    ...dashboardQueries.map(({ expr, legendFormat }) => [expr, legendFormat] as const),
  ];
  // Only a standby has this condition. `../chart/standby.ts` checks that it exports it.
  const unknown = new Set(queries.flatMap(([expr, texts]) => unknownNames(expr, texts, samples)));
  expect([...unknown]).toEqual(['keelson_condition{name="standby"}']);
  const wrong = 'sum by (a) (no_such + keelson_read_only{reason="b|corrupt"})';
  expect(unknownNames(wrong, "{{c}}", samples)).toEqual([
    "no_such",
    'keelson_read_only{reason="b"}',
    "a",
    "c",
  ]);

  const used = new Set(queries.flatMap(([expr]) => selectorsOf(expr).map(({ name }) => name)));
  const series = samples
    .filter(({ name }) => used.has(name))
    .map(({ name, labels, value }) => {
      const pairs = Object.entries(labels).map(([label, text]) => `${label}="${text}"`);
      // How full the test machine's disk is says nothing about the rules.
      const isFree = name === "keelson_disk_free_bytes";
      return [`${name}{${pairs.join()}}`, `${isFree ? 1e18 : value}+0x61`];
    });
  // A panel that shows only what has happened is empty while all series are constant.
  const showsData = dashboardQueries.map(({ expr }) => ({
    expr: `group(${expr.replace(/ > 0$/, "")})`,
    eval_time: "5m",
    exp_samples: [{ labels: "{}", value: 1 }],
  }));
  runRuleTests([
    { name: "scraped", series: Object.fromEntries(series), checks: [firing(61, []), ...showsData] },
  ]);
}
