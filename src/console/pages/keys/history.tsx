/** @jsxImportSource #console */
/**
 * The history of one key: all retained revisions, the difference between any two, and
 * a way to restore an old value.
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";

import { Problem } from "../../../api/http/problem";
import { Empty, NoticeBox, Warnings } from "../../components/boxes";
import { Button, CancelButton, LinkButton } from "../../components/button";

import { Form, Hidden, QueryForm } from "../../components/form";
import { type Column, Table } from "../../components/table";
import { Amount, Bytes, CommandsSection, ExactTime } from "../../components/values";
import type { Html } from "../../html";
import type { Page, PageContent, PageRequest } from "../../page";
import { bytesOf, countOf } from "../../../base/text/format";

import { HiddenSecret, StaleNotice } from "./banners";
import { ctl, curl, tokenOption } from "./commands";
import { planOfVersion } from "./save";
import { titleOf, trailOf } from "./key";
import { base64Url, keyHref, keyOf } from "./list-url";
import { planWarnings } from "../../../bulk/write-plan";
import { getKey, kubernetesPart } from "../../../bulk/store";
import { WriterName } from "../../components/writer";
import { briefDifferences, ChangeTag, difference, ShortValue } from "./difference";
import { boundsOf, stampHref, ShownRevision } from "./following";
import { OverQuota } from "./write";
import { LeaseLink } from "./links";
import { changesKey, forReaders, readsKey } from "./rights";

const versionsMax = 50;
const changeRowsMax = 2;
/** The bytes that are compared for all rows together. Further rows show only sizes. */
const changesBytesMax = 1024 * 1024;

export const keyHistory: Page = {
  path: "/key/history",
  memory: "large",
  ...forReaders,
  allows: readsKey,
  async render(request): Promise<PageContent> {
    const { services, query } = request;
    const key = keyOf(query);
    const fresh = await services.browser.confirm();
    const before = query.number("before");
    // One more version is read, to show what the last row changed.
    const found = await services.history.history(
      key,
      before ?? services.store.revision + 1,
      versionsMax + 1,
      true,
      request.call,
    );
    const { revision } = found;
    const versions = found.versions.slice(0, versionsMax);
    const more = found.more || found.versions.length > versionsMax;
    const hidden = kubernetesPart(key) === "secret" && !query.has("show");
    const [newest, second] = versions;
    const one = query.number("from") ?? Number(second?.modRevision ?? 0n);
    const other = query.number("to") ?? Number(newest?.modRevision ?? 0n);
    return {
      title: `History of ${titleOf(key)}`,
      trail: [...trailOf(key), { text: titleOf(key), href: keyHref(key) }],
      liveFrom: stampHref(key, true),
      body: (
        <div id="key-history" data-part>
          {" "}
          {!fresh && <StaleNotice request={request} />}
          <p class="whole-key">
            <Bytes of={key} bytesMax={4_096} />
            <ShownRevision
              request={request}
              bounds={boundsOf(key, true)}
              revision={revision}
              href={request.target}
            />
          </p>
          {versions.length === 0 ? (
            <Empty title={before === undefined ? "No history for this key" : "No older revisions"}>
              <p>The key never existed, or its history has been compacted.</p>
              <LinkButton href={keyHref(key)}>Back to key</LinkButton>
            </Empty>
          ) : (
            <>
              {versions.length > 1 &&
                one !== other &&
                (hidden ? (
                  <div class="section first">
                    <HiddenSecret title={hiddenTitle} href={keyHref(key, "/history", { show: true })} />
                  </div>
                ) : (
                  await differenceOf(request, key, Math.min(one, other), Math.max(one, other))
                ))}
              <QueryForm action="/key/history" class="bare">
                <input type="hidden" name="k64" value={base64Url(key)} />
                {before !== undefined && <input type="hidden" name="before" value={before} />}
                {query.has("show") && <input type="hidden" name="show" value="" />}
                <Table
                  caption="Retained revisions, newest first"
                  class="history"
                  columns={columnsOf(
                    request,
                    key,
                    before === undefined ? newest : undefined,
                    fresh && changesKey(request.may, query),
                    one,
                    other,
                    versions.length === 1,
                    await changesOf(request, key, found.versions),
                  )}
                  rows={versions}
                  rowHref={(kv) =>
                    kv.version === 0n
                      ? undefined
                      : keyHref(key, "", { rev: readable(request, Number(kv.modRevision)) })
                  }
                />
                <div class={versions.length > 1 || more ? "list-foot" : undefined}>
                  {versions.length > 1 && <Button icon="git-compare">Compare selected</Button>}
                  {more && (
                    <LinkButton
                      href={keyHref(key, "/history", { before: versions.at(-1)!.modRevision })}
                      icon="arrow-right"
                    >
                      Older revisions
                    </LinkButton>
                  )}
                </div>
              </QueryForm>
              {!more && <p class="muted note">{historyStart(request, versions.at(-1)!)}</p>}
            </>
          )}
          <CommandsSection
            of={[
              ctl(
                request,
                `history${tokenOption(request)}${before === undefined ? "" : ` --rev=${before - 1}`}`,
                key,
              ),
              curl(
                request.origin,
                `/history64/${base64Url(key)}${before === undefined ? "" : `?before=${before}`}`,
              ),
            ]}
          />
        </div>
      ),
    };
  },
};

/**
 * Returns a revision at which an old version of a key can still be read. That is `revision`, where the version was
 * written, or the compacted revision if that is higher.
 */
function readable({ services }: PageRequest, revision: number): number {
  return Math.max(revision, services.store.compactedRevision);
}

/** What each version changed. A link on the row shows the full difference. */
async function changesOf(
  { query }: PageRequest,
  key: Uint8Array,
  versions: readonly KeyValue[],
): Promise<Map<KeyValue, Html>> {
  const brief = briefDifferences(changeRowsMax, changesBytesMax);
  const changes = new Map<KeyValue, Html>();
  for (const [at, kv] of versions.slice(0, versionsMax).entries()) {
    const previous = kv.version > 1n ? versions[at + 1] : undefined;
    const tag = (
      <ChangeTag kind={kv.version === 0n ? "deleted" : kv.version === 1n ? "created" : "changed"} />
    );
    const selection = {
      from: previous?.modRevision,
      to: kv.modRevision,
      before: query.number("before"),
      show: query.has("show"),
    };
    changes.set(
      kv,
      <div class="change">
        {previous === undefined ? (
          tag
        ) : (
          <a
            href={keyHref(key, "/history", selection)}
            aria-label={`Changed: show the changes in revision ${kv.modRevision}`}
          >
            {tag}
          </a>
        )}
        {previous === undefined
          ? kv.version > 0n && <ShortValue keyBytes={key} value={kv.value} />
          : await brief(key, previous.value, kv.value)}
      </div>,
    );
  }
  return changes;
}

function columnsOf(
  request: PageRequest,
  key: Uint8Array,
  newest: KeyValue | undefined,
  mayRestore: boolean,
  one: number,
  other: number,
  only: boolean,
  changes: ReadonlyMap<KeyValue, Html>,
): Column<KeyValue>[] {
  const { history } = request.services;
  const radio = (name: "from" | "to", chosen: number, text: string): Column<KeyValue> => ({
    head: text,
    priority: 2,
    cell: ({ modRevision }) => (
      <input
        type="radio"
        id={`${name}-${modRevision}`}
        name={name}
        value={modRevision}
        checked={Number(modRevision) === chosen}
        aria-label={`${text} revision ${modRevision}`}
      />
    ),
  });
  const put =
    (cell: (kv: KeyValue) => Html | string) =>
    (kv: KeyValue): Html | string | undefined =>
      kv.version === 0n ? undefined : cell(kv);
  return [
    {
      head: "Revision",
      names: true,
      cell: (kv) =>
        kv.version === 0n ? (
          kv.modRevision
        ) : (
          <a href={keyHref(key, "", { rev: readable(request, Number(kv.modRevision)) })}>{kv.modRevision}</a>
        ),
    },
    {
      head: "Time",
      priority: 1,
      cell: ({ modRevision }) => <WrittenAt revision={modRevision} request={request} />,
    },
    {
      head: "Changed by",
      bare: true,
      cell: ({ modRevision }) => <WriterName writer={history.writerOf(modRevision)} />,
    },
    { head: "Change", bare: true, cell: (kv) => changes.get(kv) },
    { head: "Version", numeric: true, priority: 3, cell: put((kv) => countOf(kv.version)) },
    { head: "Size", numeric: true, cell: put((kv) => <Amount of={bytesOf(kv.value.length)} />) },
    {
      head: "Lease",
      priority: 3,
      cell: put((kv) => <LeaseLink request={request} id={kv.lease} />),
    },
    ...(only ? [] : [radio("from", one, "From"), radio("to", other, "To")]),
    {
      head: "Restore",
      bare: true,
      headContent: <span class="unseen">Restore</span>,
      cell: (kv) =>
        kv.version === 0n || !mayRestore || kv.modRevision === newest?.modRevision ? undefined : (
          <span class="row-actions">
            <a href={keyHref(key, "/restore", { rev: readable(request, Number(kv.modRevision)) })}>Restore</a>
          </span>
        ),
    },
  ];
}

/** Says why the list of revisions does not go back further. */
function historyStart(request: PageRequest, oldest: KeyValue): string {
  const { compactedRevision } = request.services.store;
  const cut =
    compactedRevision > 0 && (oldest.version !== 1n || Number(oldest.modRevision) <= compactedRevision);
  return cut
    ? `Compacted at revision ${compactedRevision}: earlier versions of this key are no longer available.`
    : "This is the complete history of the key.";
}

const hiddenTitle = "Changes to this Kubernetes Secret are hidden";

async function differenceOf(
  request: PageRequest,
  key: Uint8Array,
  one: number,
  other: number,
): Promise<Html> {
  const [before, after] = await Promise.all([
    getKey(request, key, readable(request, one)),
    getKey(request, key, other),
  ]);
  return (
    <section class="section first" id="difference">
      <header>
        <h2>{`Changes from revision ${before.kv?.modRevision ?? one} to ${other}`}</h2>
      </header>
      {await difference(
        before.kv?.value,
        after.kv?.value,
        `Difference between revisions ${one} and ${other}`,
      )}
    </section>
  );
}

export const restoreKey: Page = {
  path: "/key/restore",
  memory: "large",
  ...forReaders,
  allows: changesKey,
  async render(request): Promise<PageContent> {
    const { services, query } = request;
    const key = keyOf(query);
    const rev = query.number("rev") ?? 0;
    const fresh = await services.browser.confirm();
    const [then, now] = await Promise.all([getKey(request, key, rev), getKey(request, key)]);
    if (then.kv === undefined) throw new Problem("key-not-found", "The key did not exist at that revision.");
    const keepsOtherLease = now.kv !== undefined && now.kv.lease !== then.kv.lease;
    const base = now.kv?.modRevision ?? 0n;
    const plan = await planOfVersion(request, then.kv, base);
    // Like the form, the command writes nothing if the key has changed since the preview.
    const command = ctl(request, `restore --rev=${rev} --if-mod-revision=${base}`, key);
    const same = now.kv !== undefined && Buffer.from(now.kv.value).equals(then.kv.value);
    const hidden = kubernetesPart(key) === "secret" && !query.has("show");
    return {
      title: `Restore ${titleOf(key)}?`,
      trail: [...trailOf(key), { text: "History", href: keyHref(key, "/history") }],
      body: (
        <>
          {!fresh && <StaleNotice request={request} />}
          <p class="whole-key">
            <Bytes of={key} bytesMax={4_096} />
          </p>
          <p class="lead">
            {`The value from revision ${then.kv.modRevision} will be written as a new revision. The current value remains in the history.`}
            {keepsOtherLease && " The key's lease has changed since then, and it keeps its current expiry."}
          </p>
          <Warnings of={planWarnings(plan)} />
          {plan.dropsLease && (
            <NoticeBox tone="warn" title="Lease not found: the restored key will not expire" />
          )}
          {hidden ? (
            <HiddenSecret title={hiddenTitle} href={`${request.target}&show`} />
          ) : (
            await difference(now.kv?.value, then.kv.value, "Changes to restore")
          )}
          {plan.overQuota !== undefined ? (
            <OverQuota of={plan.overQuota} />
          ) : same ? (
            <NoticeBox tone="ok" title="Nothing to restore: the key already has this value" />
          ) : (
            <Form request={request} action="/key/save" class="decide">
              <Hidden fields={{ k64: base64Url(key), base, rev, "keep-lease": "on" }} />
              <div class="actions">
                <Button kind="primary">Restore this value</Button>
                <CancelButton href={keyHref(key, "/history")} />
              </div>
            </Form>
          )}
          {!same && <CommandsSection of={[command]} />}
        </>
      ),
    };
  },
};

/** A standby knows only a period for a revision that it has received late. */
function WrittenAt({
  revision,
  request,
}: {
  readonly revision: bigint;
  readonly request: PageRequest;
}): Html {
  const { history } = request.services;
  const time = (atMs: number | undefined) => <ExactTime atMs={atMs} nowMs={request.nowMs} />;
  const delay = history.delayOf(revision);
  if (delay === undefined) return time(history.timeOf(revision));
  if (delay.fromMs === 0) return <>before {time(delay.untilMs)}</>;
  return (
    <>
      between {time(delay.fromMs)} and {time(delay.untilMs)} <span class="muted">(received late)</span>
    </>
  );
}
