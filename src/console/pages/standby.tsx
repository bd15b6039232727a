/** @jsxImportSource #console */
/** The panel on Overview that shows how old a standby's data is, and the state of its source. */
import type { SourceFacts } from "../../service/standby/source-report";
import { gapText, sizeText, versionText } from "../../service/standby/texts";
import type { StandbyStatus } from "../../service/standby/status";
import { spanOf } from "../../base/text/format";
import { Section } from "../components/boxes";
import { State } from "../components/state";
import { Amount, ExactTime, Fact, Facts, Time } from "../components/values";
import type { Html } from "../html";

const states = {
  following: ["ok", "Following"],
  behind: ["bad", "Behind"],
  copying: ["warn", "No complete copy"],
  paused: ["warn", "Paused for a cut-over"],
  stopped: ["bad", "Stopped"],
} as const;

function SourceDetails({ of, nowMs }: { readonly of: SourceFacts; readonly nowMs: number }): Html {
  return (
    <>
      <Fact label="Source">{versionText(of)}</Fact>
      <Fact label="Source's leader">{of.leader ?? <State tone="warn">None</State>}</Fact>
      <Fact label="Source's database">{sizeText(of)}</Fact>
      <Fact label="Source's alarms">
        {of.alarms.length === 0 ? (
          <span class="muted">none</span>
        ) : (
          <State tone="warn">{of.alarms.join(", ")}</State>
        )}
      </Fact>
      <Fact label="Source checked">
        <Time atMs={Date.parse(of.checkedAt)} nowMs={nowMs} />
      </Fact>
    </>
  );
}

export function StandbyPanel({ of, nowMs }: { readonly of: StandbyStatus; readonly nowMs: number }): Html {
  const { state, completeUntil, lagMs, comparedAt, sourceClusterId, source, closedGap } = of;
  const [tone, label] = states[state];
  return (
    <Section title="Standby">
      <Facts class="data">
        <Fact label="State">
          <State tone={tone}>{label}</State>
        </Fact>
        <Fact label="Has all writes up to">
          <ExactTime
            atMs={completeUntil === undefined ? undefined : Date.parse(completeUntil)}
            nowMs={nowMs}
          />
        </Fact>
        <Fact label="Lag at most">
          {lagMs === undefined ? (
            <span class="unknown">unknown</span>
          ) : (
            <Amount of={spanOf(1_000 * Math.ceil(lagMs / 1_000))} />
          )}
        </Fact>
        <Fact label="Last full comparison">
          {comparedAt === undefined ? (
            <span class="muted">none yet</span>
          ) : (
            <Time atMs={Date.parse(comparedAt)} nowMs={nowMs} />
          )}
        </Fact>
        {source && <SourceDetails of={source} nowMs={nowMs} />}
      </Facts>
      {closedGap && <p class="muted">History: {gapText(closedGap)}.</p>}
      <p class="muted">
        This cluster is a read-only copy of{" "}
        {sourceClusterId === undefined ? "another cluster" : `cluster ${sourceClusterId}`}, and reads may be
        stale. <a href="/ui/help/standby">Learn more</a>
      </p>
    </Section>
  );
}
