/** @jsxImportSource #console */
/**
 * The live watch page. Each request renders the newest events between two revisions. When keys change, the browser
 * requests the events after the last revision it has. So the server buffers nothing for a paused or slow browser.
 */
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import { Problem } from "../../../api/http/problem";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, QueryForm, SelectField } from "../../components/form";
import type { ChangeKind } from "../../../service/browse/key-scanner";
import { Table } from "../../components/table";
import { type Command, CommandsSection, ExactTime } from "../../components/values";
import { WriterName } from "../../components/writer";
import type { Html } from "../../html";
import type { Page, PageRequest } from "../../page";
import { address, type Query } from "../../query";
import { redirect } from "../../visit";
import { StaleNotice } from "./banners";
import { bytesParameter, commands, ctl, curl, searchOptions } from "./commands";
import { briefDifferences, ChangeTag } from "./difference";
import { PrefixField, SearchChoices, SearchField, WhenField } from "./fields";
import { boundsOf, effortMs, scanningContent, scanRevision, Stamp, stampHref } from "./following";
import { KeyLink } from "./links";
import {
  keyHref,
  parameter,
  prefixOf,
  queryBytes,
  searchOf,
  searchParameters,
  withParameters,
} from "./list-url";
import { readsSome } from "./rights";
import { getKey } from "../../../bulk/store";
import { revisionOfText } from "./when";

const rowsMax = 50;
const kinds = [
  { value: "", text: "All" },
  { value: "put", text: "Puts" },
  { value: "delete", text: "Deletes" },
] as const;

/** A row of the event table. A row with only `subject` is a note about omitted events. */
interface Row {
  readonly subject: Html;
  readonly revision?: bigint;
  readonly kind?: ChangeKind;
  readonly difference?: Html;
}

function watchedOf(query: Query) {
  const prefix = prefixOf(query);
  const exact = query.has("exact") && prefix.length > 0;
  const only = (["put", "delete"] as const).find((kind) => kind === query.text("only"));
  const search = searchOf(query);
  const href = address("/ui/watch", {
    ...parameter("prefix", prefix),
    exact,
    ...searchParameters(search),
    only: only ?? "",
  });
  return { prefix, exact, only, search, href, bounds: boundsOf(prefix, exact) };
}

export const watchPage: Page = {
  path: "/watch",
  memory: "large",
  section: "watch",
  permission: "read",
  allows: readsSome,
  async render(request) {
    const { query, services } = request;
    const { prefix, exact, only, search, href, bounds } = watchedOf(query);
    const fresh = await services.browser.confirm();
    const sinceText = query.text("since") ?? "";
    const since = query.number("after") ?? (await revisionOfText(request, sinceText));
    const filter = (
      <QueryForm action="/watch" class="inline filter key-filter" role="search">
        <PrefixField prefix={prefix} label="Prefix or key" />
        <SearchField search={search} />
        <SelectField label="Events" name="only" value={only} options={kinds} />
        <WhenField
          request={request}
          name="since"
          label="After"
          value={query.text("after") ?? sinceText}
          read={since}
        />
        <Button icon="eye">Watch</Button>
        <div class="filter-choices">
          <Checkbox name="exact" checked={exact}>
            Exact key only
          </Checkbox>
          <SearchChoices request={request} />
        </div>
      </QueryForm>
    );
    if (since instanceof Problem) return { title: "Watch", wide: true, status: since.status, body: filter };
    // A reload, a restart of the member and Back all load the URL again, and must start at the same revision.
    if (since === undefined || query.number("after") === undefined)
      return redirect(withParameters(href, { after: since ?? services.store.revision }));
    const after = since;
    const paused = query.number("paused");
    const shownUntil = paused === undefined ? Infinity : Math.max(paused, services.store.compactedRevision);
    const until = Math.min(query.number("until") ?? shownUntil, scanRevision(request));
    const isLive = !query.has("until");
    const found = await eventsOf(request, after, until);
    if (!found.done) {
      const span = {
        after,
        paused,
        until: query.number("until"),
        ...parameter("start", queryBytes(query, "start")),
      };
      return scanningContent("Watch", {
        request,
        progress: found,
        revision: until,
        href: withParameters(href, span),
      });
    }
    return {
      title: "Watch",
      wide: true,
      liveFrom: isLive ? stampHref(prefix, exact) : undefined,
      actions: isLive ? (
        <Button id="pause" type="button" icon="pause" class="needs-script">
          Pause
        </Button>
      ) : (
        <LinkButton href={href} icon="play">
          Watch from now
        </LinkButton>
      ),
      body: (
        <>
          <div id="watch-notice">{!fresh && <StaleNotice request={request} />}</div>
          {filter}
          <p class="muted progress list-state">
            <span>{`Events after revision ${after}, newest first`}</span>
            <span id="watching" role="status">{`Up to revision ${until}`}</span>
            {isLive && (
              <a class="without-script" href={withParameters(href, { after })}>
                {" "}
                Refresh
              </a>
            )}
            <Stamp request={request} bounds={bounds} />
          </p>
          {isLive && <NewEvents href={href} after={Math.max(after, until)} />}
          <div id="events">
            <EventTable request={request} rows={await rowsOf(request, after, found)} />
          </div>
          <CommandsSection
            note={search === undefined ? undefined : "without the text filter"}
            of={watchCommands(request, after + 1)}
          />
        </>
      ),
    };
  },
};

function watchCommands(request: PageRequest, first: number): Command[] {
  const { prefix, exact, only, search } = watchedOf(request.query);
  return commands(
    // After "--", watch expects a command, so a key that starts with a dash cannot be passed.
    prefix[0] === 0x2d
      ? undefined
      : ctl(
          request,
          `watch --prev-kv${exact ? "" : " --prefix"}${only === undefined ? "" : ` --only=${only}`} --rev=${first}${searchOptions(search)}`,
          prefix,
        ),
    search !== undefined
      ? undefined
      : curl(
          request.origin,
          withParameters(`/watch?${bytesParameter(exact ? "key" : "prefix", prefix)}`, {
            revision: first,
            only,
            prev: "true",
          }),
          "-N",
        ),
  );
}

/**
 * Polls for the events after a revision; `keys.client.js` lets a poll through when the stamp has changed. New rows go to
 * a hidden element, and the script moves them into the table unless the reader has paused or is using it.
 */
function NewEvents({ href, after }: { readonly href: string; readonly after: number }): Html {
  return (
    <div hidden>
      <div
        id="watch-poll"
        hx-get={withParameters(href, { poll: true, after })}
        hx-trigger="every 200ms"
        hx-sync="drop"
        hx-swap="none"
        hx-select-oob="#events tbody:afterbegin:#held-events,#watch-notice,#watch-poll"
        data-revision={after}
        data-fallback
      />
      <div id="held-events" />
    </div>
  );
}

async function eventsOf(request: PageRequest, asked: number, until: number) {
  const { query, services, call } = request;
  const { bounds, search, only } = watchedOf(query);
  const after = Math.max(asked, services.store.compactedRevision);
  const start = queryBytes(query, "start");
  const from = start && { rank: -until, key: toBinaryString(start) };
  const question = { bounds, search, only, after, at: until, from, rowsMax };
  return {
    after,
    ...(await services.browser.scans.events(
      question,
      query.has("poll") ? Infinity : effortMs(request),
      call,
    )),
  };
}

async function rowsOf(
  request: PageRequest,
  asked: number,
  { after, items, next }: Awaited<ReturnType<typeof eventsOf>>,
): Promise<Row[]> {
  const { href } = watchedOf(request.query);
  const brief = briefDifferences();
  const rows: Row[] = [];
  for (const item of items) {
    const [key, revision] = [fromBinaryString(item.key), -item.rank];
    const [old, now] = [
      (await getKey(request, key, revision - 1)).kv,
      (await getKey(request, key, revision)).kv,
    ];
    rows.push({
      subject: <KeyLink of={key} href={keyHref(key, "/history", { from: revision - 1, to: revision })} />,
      revision: BigInt(revision),
      kind: now === undefined ? "deleted" : old === undefined ? "created" : "changed",
      difference: await brief(key, old?.value, now?.value),
    });
  }
  if (next !== undefined) {
    const more = withParameters(href, {
      after: asked,
      until: -next.rank,
      ...parameter("start", fromBinaryString(next.key)),
    });
    rows.push({
      subject: <a class="gap" href={more}>{`More events in revisions ${after + 1} to ${-next.rank}`}</a>,
    });
  } else if (after > asked) {
    rows.push({
      subject: (
        <span class="gap">{`Revisions ${asked + 1} to ${after} were compacted, so their events are unavailable`}</span>
      ),
    });
  }
  return rows;
}

function EventTable({
  request: {
    services: { history },
    nowMs,
    query,
  },
  rows,
}: {
  readonly request: PageRequest;
  readonly rows: readonly Row[];
}): Html {
  return (
    <Table
      caption="Events"
      class="stacked watched"
      rows={rows}
      empty={query.has("poll") ? undefined : <span class="muted">No events yet.</span>}
      columns={[
        {
          head: "Time",
          bare: true,
          cell: ({ revision }) => revision && <ExactTime atMs={history.timeOf(revision)} nowMs={nowMs} />,
        },
        { head: "Revision", numeric: true, cell: ({ revision }) => revision },
        { head: "Type", bare: true, cell: ({ kind }) => kind && <ChangeTag kind={kind} /> },
        { head: "Key", names: true, cell: ({ subject }) => subject },
        {
          head: "Changed by",
          priority: 3,
          cell: ({ revision }) => revision && <WriterName writer={history.writerOf(revision)} />,
        },
        { head: "Difference", bare: true, cell: ({ difference }) => difference },
      ]}
    />
  );
}
