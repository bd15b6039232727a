/** @jsxImportSource #console */
/** Plots of up to 24 hours for all members. Each member records its own figures. */
import { windowsMs } from "../../service/status/activity/windows";
import { NoticeBox, Section } from "../components/boxes";
import { LinkButton } from "../components/button";
import { ChoiceLinks } from "../components/choice-links";
import { Live } from "../components/live";
import { drawnOnce, plotInputs, Plots } from "../components/member-plots";
import { PlotLegend, PlotTable } from "../components/plot";
import { Commands, CommandsSection, ExactTime } from "../components/values";
import type { Page } from "../page";
import { curl, keelson } from "./keys/commands";
import { rangeNames, ranges, spanIn } from "../plot-span";
import { address } from "../query";
import { spanOf, written } from "../../base/text/format";

export const metrics: Page = {
  path: "/metrics",
  memory: "medium",
  section: "metrics",
  permission: "user",
  live: true,
  async render(request) {
    const { services, call, origin, nowMs, query } = request;
    const view = services.status.view(call);
    // If all members started recently, default to a shorter time range, so that the plots are not mostly empty.
    const uptimeMs = Math.max(...view.members.map(({ status }) => status?.uptimeMs ?? 0));
    const { span, problem } = spanIn(
      query,
      (["5m", "15m"] as const).find((name) => windowsMs[name] >= uptimeMs) ?? "1h",
      nowMs,
    );
    const all = await services.status.series(span.ring);
    const whole = query.has("whole");
    const { range, fromMs, pointMs } = span;
    const toMs = ((span.to + 1) / span.together) * pointMs;
    const here = range === undefined ? { from: query.number("from"), to: query.number("to") } : { range };
    const around = rangeNames.find((name) => nowMs - windowsMs[name] <= fromMs) ?? "24h";
    const [since, before] = [fromMs, toMs].map((ms) => new Date(ms).toISOString());
    const shown = range === undefined ? { since, before } : { window: range };
    const flags = Object.entries(shown).map(([name, value]) => `--${name} ${value}`);
    return {
      title: "Metrics",
      wide: true,
      actions: (
        <>
          {range === undefined && (
            <LinkButton href={address("/ui/metrics", { range: around, whole })}>Zoom out</LinkButton>
          )}
          <Live id="ranges" as="div" still>
            <ChoiceLinks
              label="Range"
              of={rangeNames.map((name) => ({
                text: ranges[name],
                href: address("/ui/metrics", { range: name, whole }),
                chosen: name === range,
              }))}
            />
          </Live>
        </>
      ),
      body: (
        <>
          {problem !== undefined && <NoticeBox tone="warn" title={problem} />}
          <div class="plots-lead">
            <Live id="lead" as="p" class="muted" still>
              {range === undefined ? (
                <>
                  <ExactTime atMs={fromMs} nowMs={nowMs} /> to <ExactTime atMs={toMs} nowMs={nowMs} />
                </>
              ) : (
                `Last ${ranges[range]}`
              )}
              {`, one data point every ${written(spanOf(pointMs))}. `}
              <span class="needs-script">Drag to zoom. </span>
              <a href={address("/ui/metrics", { ...here, whole: !whole })}>
                {whole ? "Clip outliers" : "Show outliers"}
              </a>
            </Live>
            <PlotLegend />
          </div>
          {drawnOnce(`metrics ${whole}`, view, all, span, () => {
            const inputs = plotInputs(view, all, span).map((input) => ({ ...input, whole }));
            return (
              <>
                <Plots inputs={inputs} />
                <Section title="Data tables" lead="Reload the page to update these tables.">
                  <div class="plot-tables">
                    {inputs.map((input) => (
                      <PlotTable {...input} />
                    ))}
                  </div>
                </Section>
              </>
            );
          })}
          <CommandsSection
            of={[
              keelson(request, `top --metrics ${flags.join(" ")}`),
              curl(origin, address("/series", shown)),
            ]}
          />
          <Section
            title="Prometheus"
            lead="Each member exposes etcd-compatible and Keelson-specific metrics at /metrics."
          >
            <Commands title="" of={[{ tool: "curl", text: `curl ${origin}/metrics` }]} />
          </Section>
        </>
      ),
    };
  },
};
