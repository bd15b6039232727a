/** @jsxImportSource #console */
/** Shows usage against quota, and the clients that are throttled. */
import { fromBinaryString } from "../../../base/bytes";
import { countOf } from "../../../base/text/format";
import { limitNames, limitText, type QuotaTarget, quotaWarningRatio } from "../../../base/domain/quota";
import { type LimitUsage, limitUsages } from "../../../service/quotas/quota-usage";
import type { QuotaList, QuotaView } from "../../../service/quotas/quotas";
import { NoticeBox, Section } from "../../components/boxes";
import { LinkButton } from "../../components/button";
import { Live } from "../../components/live";
import { State, Tag } from "../../components/state";
import { Table } from "../../components/table";
import { Bytes, Meter } from "../../components/values";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { plainText } from "../../words";
import { quotaHref, quotasPath } from "./links";

const sectionRowsMax = 8;
const states = {
  exceeded: { tone: "bad", text: "Exceeded", rank: 0 },
  warning: { tone: "warn", text: "Nearly exhausted", rank: 1 },
  ok: { tone: "muted", text: "Within limits", rank: 2 },
} as const;

/** Needs no leader, so that the pages still work without one. */
export function listQuotas({ services, call }: PageRequest): Promise<QuotaList> {
  return services.quotas.list(call, { serializable: true });
}

function Target({ of }: { readonly of: QuotaTarget }): Html {
  return (
    <a href={quotaHref(of)}>
      {of.kind === "user" ? (
        `User ${plainText(of.name)}`
      ) : (
        <Bytes of={fromBinaryString(of.name)} bytesMax={56} />
      )}
    </a>
  );
}

function Usage({ of: { limit, ratio, text } }: { readonly of: LimitUsage }): Html {
  const tone = ratio >= 1 ? "bad" : ratio >= quotaWarningRatio ? "warn" : undefined;
  return (
    <li>
      <Meter share={ratio} label={`${Math.floor(100 * ratio)} % used`} {...(tone && { tone })} />
      <span>
        {text}{" "}
        {limit !== "bytes" && (
          <span class="muted">
            {limit === "writeBytesPerSecond" ? "written per second" : limitText(limit)}
          </span>
        )}
      </span>
    </li>
  );
}

/** The state "exceeded" also covers a quota that is exactly at its limit and has rejected no request. */
function isFull(quota: QuotaList["quotas"][number]): boolean {
  return (
    quota.state === "exceeded" &&
    quota.throttled.length === 0 &&
    limitUsages(quota).every(({ ratio }) => ratio <= 1)
  );
}

/** The quotas in the worst state come first. */
export function QuotaTable({
  of: { quotas, unreachable },
  rowsMax,
  empty,
}: {
  readonly of: QuotaList;
  readonly rowsMax: number;
  readonly empty: string;
}): Html {
  const rows = quotas.toSorted((a, b) => states[a.state].rank - states[b.state].rank).slice(0, rowsMax);
  return (
    <div class="stack" data-wait>
      {unreachable.length > 0 && (
        <NoticeBox
          tone="warn"
          title={plainText(
            `No response from ${unreachable.join(", ")}: rates, watches and rejections may be undercounted.`,
          )}
        />
      )}
      <Table
        caption="Quota usage"
        class="quota-table"
        rows={rows}
        empty={empty}
        columns={[
          { head: "Prefix or user", names: true, cell: ({ target }) => <Target of={target} /> },
          {
            head: "Usage",
            bare: true,
            cell: (quota) => (
              <ul class="quota-usage">
                {limitUsages(quota).map((usage) => (
                  <Usage of={usage} />
                ))}
                {quota.limits.weight !== undefined && (
                  <li class="muted weight">Weight {quota.limits.weight}</li>
                )}
              </ul>
            ),
          },
          {
            head: "State",
            bare: true,
            cell: (quota) => (
              <>
                <State tone={states[quota.state].tone}>
                  {isFull(quota) ? "Exhausted" : states[quota.state].text}
                </State>{" "}
                {quota.limits.warnOnly === true && <Tag>warn only</Tag>}
              </>
            ),
          },
          { head: "Requests over limit", numeric: true, cell: ({ exceeded }) => countOf(exceeded) },
        ]}
      />
      {quotas.length > rows.length && (
        <p class="muted">{`Showing ${rows.length} of ${countOf(quotas.length)} quotas.`}</p>
      )}
    </div>
  );
}

/** The section of the Space page. Below a prefix, it has the quotas that overlap that prefix. */
export function SpaceQuotas({ list, prefix }: { readonly list: QuotaList; readonly prefix: string }): Html {
  const overlaps = ({ target: { kind, name } }: QuotaView): boolean =>
    prefix === "" || (kind === "prefix" && (name.startsWith(prefix) || prefix.startsWith(name)));
  const quotas = list.quotas.filter(overlaps);
  return (
    <Section
      title="Quotas"
      id="quotas"
      actions={
        <>
          {list.quotas.length > 0 && <a href={quotasPath}>Show all</a>}
          <LinkButton href={quotaHref({ kind: "prefix", name: prefix })}>Set quota</LinkButton>
        </>
      }
    >
      <Live id="quotas" as="div" still>
        {quotas.length === 0 ? (
          <p class="muted">
            No quotas. A quota prevents one prefix or user from exhausting the cluster's resources.
          </p>
        ) : (
          <QuotaTable of={{ ...list, quotas }} rowsMax={sectionRowsMax} empty="" />
        )}
      </Live>
    </Section>
  );
}

/** The sections of the Activity page. They are empty if the reader sees no quota. */
export function ActivityQuotas({ list }: { readonly list: QuotaList }): Html {
  if (list.quotas.length === 0) return <></>;
  const throttled = list.quotas
    .flatMap((quota) => quota.throttled.map((client) => ({ ...client, quota })))
    .sort((a, b) => b.count - a.count);
  const limitOf = (name: string): string => {
    const known = limitNames.find((limit) => limit === name);
    return known === undefined ? plainText(name) : limitText(known);
  };
  return (
    <>
      {throttled.length > 0 && (
        <Section title="Throttled clients" id="throttled" lead="In the last minute, on all members.">
          <div data-wait>
            <Table
              caption="Clients that exceeded a limit"
              class="activity"
              rows={throttled.slice(0, sectionRowsMax)}
              columns={[
                {
                  head: "Client",
                  names: true,
                  cell: ({ user, address }) =>
                    plainText([user, address === "@" ? "Unix socket" : address].filter(Boolean).join(" at ")),
                },
                { head: "Quota", bare: true, cell: ({ quota }) => <Target of={quota.target} /> },
                { head: "Limit", cell: ({ limit }) => limitOf(limit) },
                { head: "Member", cell: ({ member }) => plainText(member) },
                {
                  head: "Outcome",
                  bare: true,
                  cell: ({ quota }) =>
                    quota.limits.warnOnly === true ? (
                      "Served (warn only)"
                    ) : (
                      <State tone="bad">Rejected</State>
                    ),
                },
                { head: "Requests", numeric: true, cell: ({ count }) => countOf(count) },
              ]}
            />
          </div>
        </Section>
      )}
      <Section title="Quotas" id="quotas" actions={<a href={quotasPath}>Show all</a>}>
        <QuotaTable of={list} rowsMax={sectionRowsMax} empty="" />
      </Section>
    </>
  );
}
