/** @jsxImportSource #console */
/** The Space page. It shows which prefixes and keys take up the space in this member's database. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import type { Group, RankedKey, SpaceSurvey } from "../../../service/browse/space";
import { Empty, Section } from "../../components/boxes";
import { LinkButton } from "../../components/button";
import { Live } from "../../components/live";
import { type Column, Table } from "../../components/table";
import { Amount, Bytes, CommandsSection, Fact, Facts } from "../../components/values";
import type { Html } from "../../html";
import type { Page, PageRequest } from "../../page";
import { address } from "../../query";
import { bytesOf, countOf, plural, spanOf, written } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { keelsonWith } from "../keys/commands";
import { keyHref, parameter, queryBytes } from "../keys/list-url";
import { listQuotas, SpaceQuotas } from "../quotas/tables";
import { Forecast, retentionOf, spaceHref } from "./forecast";
import { Counting, waitMs, Progress } from "./maintenance";

const figures = {
  total: ({ bytes, historyBytes }: Group) => bytes + historyBytes,
  keys: ({ keys }: Group) => keys,
  bytes: ({ bytes }: Group) => bytes,
  versions: ({ versions }: Group) => versions,
  history: ({ historyBytes }: Group) => historyBytes,
  recent: ({ recentBytes }: Group) => recentBytes,
};

export const spacePage: Page = {
  path: "/space",
  memory: "large",
  section: "space",
  permission: "root",
  live: true,
  async render(request) {
    const {
      services: { space },
      call,
      query,
    } = request;
    const bytes = queryBytes(query, "prefix") ?? emptyBytes;
    const prefix = toBinaryString(bytes);
    const [survey, quotas] = await Promise.all([
      space.glance(prefix, undefined, waitMs, call),
      listQuotas(request),
    ]);
    return {
      title: prefix === "" ? "Space" : `Space usage of ${plainLine(bytes, 80)}`,
      ...(prefix === "" ? {} : { trail: trailOf(prefix) }),
      actions:
        prefix === "" ? (
          <>
            <LinkButton href="/ui/space/defragment">Defragment</LinkButton>
            <LinkButton href="/ui/space/compact" kind="primary">
              Compact
            </LinkButton>
          </>
        ) : (
          <LinkButton href={address("/ui/keys", parameter("prefix", bytes))} icon="key-round">
            Show keys
          </LinkButton>
        ),
      body: (
        <>
          {prefix === "" && (
            <>
              <Progress request={request} />
              <Live id="forecast" as="div" class="forecast" still>
                <Forecast
                  sizes={space.own(call)}
                  cause={survey?.cause}
                  auto={space.autoCompaction}
                  quotaKeepMs={space.quotaKeepMs}
                  deployment={request.services.status.view(call).deployment}
                  isStandby={request.services.status.view(call).standby !== undefined}
                />
              </Live>
            </>
          )}
          <Live id="totals" as="div" still>
            <Totals request={request} prefix={prefix} />
          </Live>
          <SpaceQuotas list={quotas} prefix={prefix} />
          <Live id="survey" as="div" still>
            {survey === undefined ? (
              <Counting />
            ) : (
              <Findings request={request} survey={survey} prefix={prefix} />
            )}
          </Live>
          <CommandsSection of={[keelsonWith(request, "space", { prefix: bytes })]} />
        </>
      ),
    };
  },
};

function trailOf(prefix: string): { text: string; href: string }[] {
  // Without the sticky flag, a long last level would be searched again from each of its bytes.
  const levels = [...prefix.slice(0, -1).matchAll(/\/*[^/]+\//gy)].slice(-5);
  return [
    { text: "Space", href: "/ui/space" },
    ...levels.map(({ 0: level, index }) => ({
      text: plainLine(fromBinaryString(level.slice(0, -1)), 30),
      href: spaceHref(prefix.slice(0, index + level.length)),
    })),
  ];
}

/** A stable element id for a link, so that it keeps the keyboard focus when its table is updated. */
function idOf(table: string, key: string): string {
  return `${table}-${Bun.hash(key).toString(36)}`;
}

function Size({ of }: { readonly of: number }): Html {
  return of === 0 ? <span class="muted">0</span> : <Amount of={bytesOf(of)} />;
}

function Totals({
  request: { services, call },
  prefix,
}: {
  readonly request: PageRequest;
  readonly prefix: string;
}): Html {
  const { space, moments } = services;
  const { keys, bytes, versions, historyBytes } = space.usage(prefix, call);
  const own = (
    <>
      <Fact label="Current" help={plural(keys, "key")}>
        <Size of={bytes} />
      </Fact>
      <Fact label="History" help={plural(versions - keys, "older version")}>
        <Size of={historyBytes} />
      </Fact>
    </>
  );
  if (prefix !== "") return <Facts class="space-totals">{own}</Facts>;
  const { databaseBytes, databaseBytesInUse, quotaBytes, compactedRevision } = space.own(call);
  const keptBytes = moments.list(call).reduce((sum, moment) => sum + moment.keptBytes, 0);
  const percent = Math.floor((100 * databaseBytes) / (quotaBytes ?? Infinity));
  const overheadBytes = databaseBytesInUse - bytes - historyBytes - keptBytes;
  const { autoCompaction } = space;
  return (
    <Facts class="space-totals">
      <Fact
        label="Database file"
        help={
          quotaBytes === undefined
            ? "no quota"
            : `${percent || "< 1"} % of the ${written(bytesOf(quotaBytes))} quota`
        }
      >
        <Size of={databaseBytes} />
      </Fact>
      {own}
      {keptBytes > 0 && (
        <Fact label="Retained" help={<a href="/ui/moments">for moments</a>}>
          <Size of={keptBytes} />
        </Fact>
      )}
      <Fact
        label={overheadBytes < 0 ? "Saved by compression" : "Overhead"}
        help={`${overheadBytes < 0 ? "the file has " : ""}${written(bytesOf(databaseBytes - databaseBytesInUse))} in free pages`}
      >
        <Size of={Math.abs(overheadBytes)} />
      </Fact>
      <Fact
        label="Automatic compaction"
        help={compactedRevision < 0 ? "never compacted" : `compacted at revision ${compactedRevision}`}
      >
        {autoCompaction === undefined ? "off" : retentionOf(autoCompaction)}
      </Fact>
    </Facts>
  );
}

function Findings({
  request,
  survey,
  prefix,
}: {
  readonly request: PageRequest;
  readonly survey: SpaceSurvey;
  readonly prefix: string;
}): Html {
  const { total, groups, rest, largest, mostChanged, revision } = survey;
  if (total.versions === 0)
    return (
      <div class="section">
        <Empty title={prefix === "" ? "No keys" : "No keys with this prefix"} />
      </div>
    );
  const span = written(spanOf(survey.recentMs));
  const [by, figure] = Object.entries(figures).find(([name]) => name === request.query.text("sort")) ?? [
    "total",
    figures.total,
  ];
  const rows = [...groups.toSorted((a, b) => figure(b) - figure(a)), ...(rest.versions > 0 ? [rest] : [])];
  const name = (table: string): Column<RankedKey> => ({
    head: "Key",
    names: true,
    cell: ({ key, exists }) => (
      <a id={idOf(table, key)} href={keyHref(fromBinaryString(key), exists ? "" : "/history")}>
        <Bytes of={fromBinaryString(key)} bytesMax={72} />
      </a>
    ),
  });
  const history: Column<RankedKey> = {
    head: "History",
    numeric: true,
    cell: (key) => <Size of={key.historyBytes} />,
  };
  const stored: Column<RankedKey> = { head: "Versions", numeric: true, cell: (key) => countOf(key.versions) };
  const sizeColumn = (head: string, sort: keyof typeof figures): Column<Group> => ({
    head,
    sort,
    numeric: true,
    cell: (group) => <Size of={figures[sort](group)} />,
  });
  return (
    <>
      <Section
        title="By prefix"
        lead={`As of revision ${revision}. Solid bars show current data, and faded bars show history.`}
      >
        <Table
          caption="Space by prefix"
          class="space-table"
          rows={rows}
          rowHref={(group) => (group === rest ? undefined : spaceHref(group.prefix))}
          sorting={{
            by,
            descending: true,
            href: (sort) => address("/ui/space", { ...parameter("prefix", fromBinaryString(prefix)), sort }),
          }}
          columns={[
            {
              head: "Prefix",
              names: true,
              cell: (group) =>
                group === rest ? (
                  <span class="muted">{groups.length === 0 ? "Keys at this level" : "Other keys"}</span>
                ) : (
                  <a id={idOf("prefix", group.prefix)} href={spaceHref(group.prefix)}>
                    <Bytes of={fromBinaryString(group.prefix)} bytesMax={60} />
                  </a>
                ),
            },
            {
              head: "Share",
              sort: "total",
              bare: true,
              cell: (group) => <Share of={group} allBytes={figures.total(total)} />,
            },
            { head: "Keys", sort: "keys", numeric: true, cell: (group) => countOf(group.keys) },
            sizeColumn("Current", "bytes"),
            {
              head: "Versions",
              sort: "versions",
              numeric: true,
              priority: 3,
              cell: (group) => countOf(group.versions),
            },
            sizeColumn("History", "history"),
            sizeColumn(`Growth (${span})`, "recent"),
          ]}
        />
      </Section>
      <Section title="Most changed keys" id="most-changed">
        <Table
          caption="Most changed keys"
          class="space-table"
          rows={mostChanged}
          empty="No key has more than one version."
          columns={[
            name("changed"),
            { head: `Writes (${span})`, numeric: true, cell: (key) => countOf(key.recentVersions) },
            stored,
            history,
          ]}
        />
      </Section>
      <Section title="Largest keys" id="largest">
        <Table
          caption="Largest keys"
          class="space-table"
          rows={largest}
          empty="All keys have been deleted."
          columns={[
            name("largest"),
            { head: "Current", numeric: true, cell: (key) => <Size of={key.bytes} /> },
            stored,
            history,
          ]}
        />
      </Section>
    </>
  );
}

function Share({ of, allBytes }: { readonly of: Group; readonly allBytes: number }): Html {
  const percent = (bytes: number) => (100 * bytes) / allBytes;
  const whole = percent(figures.total(of));
  return (
    <span class="share">
      <span>{`${Math.round(whole) || "< 1"} %`}</span>
      <svg aria-hidden="true" height="8">
        <rect class="history" width={`${whole.toFixed(1)}%`} height="8" rx="2" />
        <rect width={`${percent(of.bytes).toFixed(1)}%`} height="8" rx="2" />
      </svg>
    </span>
  );
}
