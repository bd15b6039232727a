/** @jsxImportSource #console */
/**
 * The page that lists keys at any uncompacted revision. It has a tree view and a flat view, and can search and sort.
 */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import type { Position, Progress, SortField } from "../../../service/browse/key-scanner";
import { automatonOf } from "../../../service/browse/key-search";
import { Problem } from "../../../api/http/problem";
import { Disclosure, Dropdown, Empty } from "../../components/boxes";
import { Button, LinkButton, NextPageButton } from "../../components/button";
import { QueryForm, SelectField } from "../../components/form";
import { Bytes, type Command, Commands } from "../../components/values";
import type { Html } from "../../html";
import { pacer } from "../../../api/pacer";
import type { Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { plural } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { redirect } from "../../visit";
import { PastBanner, refusalOf, StaleNotice } from "./banners";
import { bytesParameter, commands, ctl, curl, joined, option, searchOptions } from "./commands";
import { PrefixField, SearchChoices, SearchField, WhenField } from "./fields";
import { boundsOf, effortMs, Scanning, scanRevision, stampHref, ShownRevision } from "./following";
import { excerptOf } from "./hits";
import { KeyTable, type Line, linesOf, withValues } from "./key-table";
import { KeyLink } from "./links";
import {
  base64Url,
  keysHref,
  type KeyListUrl,
  levelsOf,
  parameter,
  listUrlOf,
  prefixHref,
  prefixOf,
  searchParameters,
  withParameters,
} from "./list-url";
import { forReaders, mayAll, maySome, readsSome } from "./rights";
import { selectionOf, selectionQuery } from "./selection";
import { getKey, kubernetesPart } from "../../../bulk/store";
import { askedRevision, whenOf } from "./when";

const rowsMax = 100;
/** A search result shows an excerpt of its value only if the value is at most this large. */
const excerptBytesMax = 64 * 1024;
const sortFields: Readonly<Record<string, SortField>> = {
  size: "valueBytes",
  version: "version",
  revision: "mod",
};

interface List {
  readonly at: number;
  readonly lines: readonly Line[];
  readonly next: Position | undefined;
  readonly count: number | undefined;
  /** The progress of the key scan. Set only if building the list requires reading all keys with the prefix. */
  readonly scan?: Progress;
}

interface Shown {
  readonly request: PageRequest;
  readonly listUrl: KeyListUrl;
  readonly list: List;
  /** The reason why writing is disabled, if it is. */
  readonly off: string | undefined;
}

export const keys: Page = {
  path: "/keys",
  memory: "large",
  ...forReaders,
  allows: readsSome,
  async render(request): Promise<PageContent> {
    const { services, query, may } = request;
    const fresh = await services.browser.confirm();
    const revision = await askedRevision(request, boundsOf(prefixOf(query)));
    if (revision instanceof Problem) {
      return {
        title: "Keys",
        wide: true,
        status: revision.status,
        body: <Filter request={request} listUrl={listUrlOf(query, undefined)} problem={revision} />,
      };
    }
    const listUrl = listUrlOf(query, revision);
    const readsAll = mayAll(may, "read", listUrl.prefix);
    const scans = listUrl.search !== undefined || sortFields[listUrl.sort ?? ""] !== undefined || !readsAll;
    const found = await (scans ? scanned : listed)(request, listUrl);
    const list = { ...found, lines: await withValues(request, found.lines, found.at) };
    const shown = { request, listUrl, list, off: refusalOf(revision, fresh) };
    return {
      title: "Keys",
      wide: true,
      liveFrom: revision === undefined ? stampHref(listUrl.prefix) : undefined,
      actions: (
        <LinkButton
          href={address("/ui/key/new", parameter("prefix", listUrl.prefix))}
          kind="primary"
          icon="plus"
          reason={shown.off}
        >
          New key
        </LinkButton>
      ),
      body: (
        <div>
          {revision !== undefined && (
            <PastBanner
              request={request}
              revision={revision}
              now={services.store.revision}
              href={(at) =>
                withParameters(keysHref(listUrl, { revision: undefined, from: listUrl.from }), at)
              }
            />
          )}
          <div id="list-notice" data-part>
            {!fresh && <StaleNotice request={request} />}
          </div>
          <Filter request={request} listUrl={listUrl} />
          {!readsAll && <Permitted {...shown} />}
          <Head {...shown} />
          <div id="list-rows" data-part>
            {list.lines.length === 0 ? <Nothing {...shown} /> : <Rows {...shown} />}
          </div>
          <Commands of={listCommands(request, listUrl)} />
        </div>
      ),
    };
  },
};

/** Redirects to the export, copy, rename or delete page for the selected keys, depending on the button pressed. */
export const selectedKeysPage: Page = {
  path: "/keys/selected",
  memory: "large",
  ...forReaders,
  render({ query }) {
    const action = ["copy", "rename", "delete"].find((name) => name === query.text("do")) ?? "export";
    return redirect(`/ui/keys/${action}?${selectionQuery(selectionOf(query))}`);
  },
};

async function listed(request: PageRequest, listUrl: KeyListUrl): Promise<List> {
  const {
    services: { browser },
    call,
  } = request;
  const query = {
    prefix: toBinaryString(listUrl.prefix),
    delimiter: toBinaryString(listUrl.delimiter) || undefined,
    joins: true,
  };
  const revision = listUrl.revision ?? 0;
  let page = await browser.page(
    { ...query, rowsMax: listUrl.from === undefined ? rowsMax : 2 },
    revision,
    call,
  );
  // If the level contains only one prefix, such as "/registry/", its contents are listed instead.
  const [first] = page.rows;
  const lone =
    page.rows.length === 1 && page.next === undefined && first?.kind === "prefix" ? first.prefix : undefined;
  if (lone !== undefined || listUrl.from !== undefined)
    page = await browser.page(
      { ...query, prefix: lone ?? query.prefix, rowsMax, from: listUrl.from?.key },
      revision,
      call,
    );
  return {
    at: page.at,
    count:
      listUrl.revision === undefined ? browser.scans.stamp(boundsOf(listUrl.prefix), call).keys : undefined,
    lines: await linesOf(request, listUrl, page),
    next: page.next === undefined ? undefined : { rank: 0, key: page.next },
  };
}

async function scanned(request: PageRequest, listUrl: KeyListUrl): Promise<List> {
  const { scans } = request.services.browser;
  const { search, from } = listUrl;
  const at = listUrl.revision ?? scanRevision(request);
  const by = sortFields[listUrl.sort ?? ""];
  const sort = by && { by, descending: !listUrl.ascending };
  const found = await scans.search(
    { bounds: boundsOf(listUrl.prefix), search, at, rowsMax, sort, from },
    effortMs(request),
    request.call,
  );
  const words = search?.inValues === true ? automatonOf(search) : undefined;
  const lines: Line[] = [];
  const pace = pacer();
  for (const item of found.items) {
    await pace();
    const row = scans.row(item.key, at, request.call);
    const key = fromBinaryString(item.key);
    const quotes =
      words !== undefined && row.valueBytes <= excerptBytesMax && kubernetesPart(key) !== "secret";
    const excerpt = quotes ? excerptOf((await getKey(request, key, at)).kv!.value, words) : undefined;
    lines.push({ kind: "key", depth: 0, row, parentBytes: 0, flat: true, excerpt });
  }
  return { at, lines, next: found.next, count: found.hits, scan: found };
}

const levelOptions = [
  { value: "/", text: "/ slash" },
  { value: ".", text: ". dot" },
  { value: ":", text: ": colon" },
  { value: "-", text: "- dash" },
  { value: "_", text: "_ underscore" },
  { value: "|", text: "| pipe" },
  { value: "", text: "None (flat list)" },
] as const;

const sortOptions = [
  { value: "", text: "Key" },
  { value: "bytes", text: "Total size" },
  { value: "keys", text: "Key count" },
  { value: "size", text: "Value size" },
  { value: "version", text: "Version" },
  { value: "revision", text: "Last changed" },
] as const;

function Filter({
  request,
  listUrl,
  problem,
}: Pick<Shown, "request" | "listUrl"> & { readonly problem?: Problem }): Html {
  const delimiter = Buffer.from(listUrl.delimiter).toString();
  const known = levelOptions.some(({ value }) => value === delimiter);
  // An option that changes which keys are listed must not be hidden.
  const hasOptions =
    problem !== undefined ||
    delimiter !== "/" ||
    listUrl.revision !== undefined ||
    request.query.has("values") ||
    request.query.has("case");
  return (
    <QueryForm action="/keys" class="inline filter key-filter key-search" role="search">
      <PrefixField prefix={listUrl.prefix} />
      <SearchField search={listUrl.search} />
      <Button icon="search" label="Search" />
      <Disclosure summary="Options" open={hasOptions}>
        <SelectField
          label="Separator"
          name="delimiter"
          value={delimiter}
          options={known ? levelOptions : [{ value: delimiter, text: delimiter }, ...levelOptions]}
        />
        <SelectField
          label="Sort by"
          name="sort"
          value={listUrl.sort}
          options={sortOptions.filter(
            ({ value }) => value === "" || value in sortFields || value === listUrl.sort,
          )}
        />
        <WhenField
          request={request}
          name="at"
          label="As of"
          value={String(listUrl.revision ?? whenOf(request))}
          read={problem}
        />
        <div class="filter-choices">
          <SearchChoices request={request} />
        </div>
      </Disclosure>
    </QueryForm>
  );
}

/** The prefixes that a user with partial read permission can browse. */
function readablePrefixes({ may }: PageRequest): Uint8Array[] {
  const readable = may.ranges("read").filter(({ key }) => mayAll(may, "read", key));
  return [...new Set(readable.map(({ key }) => toBinaryString(key)))].map(fromBinaryString);
}

function Permitted({ request }: Shown): Html {
  return (
    <p class="row muted permitted">
      Only keys that you have permission to read are listed.
      {readablePrefixes(request).map((prefix) => (
        <KeyLink of={prefix} href={prefixHref(prefix)} />
      ))}
    </p>
  );
}

function Head({ request, listUrl, list, off }: Shown): Html {
  const { prefix, search, revision } = listUrl;
  const { count, scan, at } = list;
  const levels = levelsOf(listUrl);
  const whole = prefix.length === 0;
  const self = keysHref(listUrl, { from: listUrl.from });
  const action = (name: string): string => `/ui/keys/${name}?${selectionQuery({ prefix, search })}`;
  const what = search === undefined ? "" : " matches";
  let before = 0;
  return (
    <div class="list-head">
      <nav class="path" aria-label="Prefix">
        <a href={keysHref(listUrl, { prefix: new Uint8Array(0) })} aria-current={whole ? "page" : undefined}>
          All keys
        </a>
        {levels.map((level, depth) => {
          const part = level.subarray(before);
          before = level.length;
          return (
            <a
              href={keysHref(listUrl, { prefix: level })}
              aria-current={depth === levels.length - 1 ? "page" : undefined}
            >
              <Bytes of={part} bytesMax={48} />
            </a>
          );
        })}
      </nav>

      <p class="muted list-state" id="list-state" data-part>
        {count !== undefined && (
          <span role="status">
            {search === undefined ? plural(count, "key") : plural(count, "match", "matches")}
            {scan?.done === false && " so far"}
          </span>
        )}
        {scan !== undefined && <Scanning request={request} progress={scan} href={self} revision={at} />}
        {revision === undefined && (
          <ShownRevision
            request={request}
            bounds={boundsOf(prefix)}
            revision={at}
            href={self}
            follows={scan === undefined}
          />
        )}
      </p>
      <div class="actions" id="list-actions" data-part>
        <LinkButton
          href={address("/ui/keys/compare", { ...parameter("prefix", prefix), from: revision })}
          kind="quiet"
          icon="git-compare"
        >
          Compare
        </LinkButton>
        {count !== 0 && (
          <LinkButton href={withParameters(action("export"), { rev: revision })} kind="quiet" icon="download">
            Export{what}
          </LinkButton>
        )}
        <Dropdown label="More">
          <LinkButton
            href={address("/ui/watch", { ...parameter("prefix", prefix), ...searchParameters(search) })}
            kind="quiet"
            icon="eye"
          >
            Watch
          </LinkButton>
          <LinkButton href="/ui/txn" kind="quiet" icon="split">
            Transaction
          </LinkButton>
          <LinkButton href="/ui/keys/import" kind="quiet" icon="upload" reason={off}>
            Import
          </LinkButton>
          {count !== 0 && (
            <>
              <LinkButton href={action("copy")} kind="quiet" icon="copy" reason={off}>
                Copy{what}
              </LinkButton>
              {!whole && (
                <LinkButton href={action("rename")} kind="quiet" icon="pencil" reason={off}>
                  Rename{what}
                </LinkButton>
              )}
              <LinkButton href={action("delete")} kind="quiet" icon="trash-2" reason={off}>
                Delete{what || (whole ? " all" : " prefix")}
              </LinkButton>
            </>
          )}
        </Dropdown>
      </div>
    </div>
  );
}

function Rows(shown: Shown): Html {
  const { request, listUrl, list, off } = shown;
  const mayWrite = (prefix: Uint8Array): boolean =>
    request.maySubmit("/ui/keys/write") && maySome(request.may, "write", prefix);
  return (
    <QueryForm action="/keys/selected" class="bare selecting">
      <input type="hidden" name="below64" value={base64Url(listUrl.prefix)} />
      <KeyTable
        request={request}
        listUrl={listUrl}
        lines={list.lines}
        isWhole={list.next === undefined && listUrl.from === undefined}
      />
      <div class="list-foot">
        {listUrl.revision === undefined && (
          <div class="actions with-selected">
            <Button name="do" value="export" icon="download">
              Export selected
            </Button>
            {mayWrite(emptyBytes) && (
              <Button name="do" value="copy" icon="copy" reason={off}>
                Copy selected
              </Button>
            )}
            {mayWrite(listUrl.prefix) && (
              <>
                <Button name="do" value="rename" icon="pencil" reason={off}>
                  Rename selected
                </Button>
                <Button name="do" value="delete" icon="trash-2" reason={off}>
                  Delete selected
                </Button>
              </>
            )}
          </div>
        )}
        <Pages {...shown} />
      </div>
    </QueryForm>
  );
}

function Pages({ listUrl, list: { next } }: Shown): Html {
  const { from, earlier } = listUrl;
  return (
    <nav class="pages" aria-label="Pagination">
      {from !== undefined && (
        <LinkButton href={keysHref(listUrl)} kind="quiet">
          First page
        </LinkButton>
      )}
      {earlier.length > 0 && (
        <LinkButton
          href={keysHref(listUrl, { from: earlier.at(-1), earlier: earlier.slice(0, -1), open: [] })}
          icon="arrow-left"
        >
          Previous
        </LinkButton>
      )}
      {next !== undefined && (
        <NextPageButton href={keysHref(listUrl, { from: next, earlier: [...earlier, from], open: [] })} />
      )}
    </nav>
  );
}

function Nothing(shown: Shown): Html {
  const { request, listUrl, list } = shown;
  const { search } = listUrl;
  const isPast = listUrl.revision !== undefined;
  if (list.scan?.done === false) return <Empty title="No matches yet" />;
  if (list.next !== undefined || listUrl.from !== undefined)
    return (
      <Empty title="No keys on this page">
        <Pages {...shown} />
      </Empty>
    );
  if (search !== undefined) {
    return (
      <Empty
        title={`No keys ${search.inValues ? "or values " : ""}${listUrl.prefix.length > 0 ? "under this prefix " : ""}contain “${plainLine(fromBinaryString(search.text), 60)}”`}
      >
        {!search.inValues && (
          <LinkButton href={keysHref(listUrl, { search: { ...search, inValues: true } })} icon="search">
            Search in values
          </LinkButton>
        )}
      </Empty>
    );
  }
  if (!mayAll(request.may, "read", listUrl.prefix))
    return <Empty title="No keys found that you have permission to read" />;
  if (listUrl.prefix.length > 0) {
    return (
      <Empty title={isPast ? "No keys with this prefix at that revision" : "No keys with this prefix"}>
        <LinkButton href={keysHref(listUrl, { prefix: new Uint8Array(0) })}>Show all keys</LinkButton>
      </Empty>
    );
  }
  return (
    <Empty title={isPast ? "No keys at that revision" : "No keys yet"}>
      {!isPast && (
        <>
          <LinkButton href="/ui/key/new" icon="plus">
            Create a key
          </LinkButton>
          <Commands
            title="From the command line"
            of={[ctl(request, "put greeting hello"), curl(request.origin, "/kv/greeting", "-X PUT -d hello")]}
          />
        </>
      )}
    </Empty>
  );
}

/** `ls` reads whole ranges. So a user who may read only a part of the prefix gets a command for each such part. */
function listCommands(request: PageRequest, listUrl: KeyListUrl): Command[] {
  const { prefix, delimiter, search, sort = "", ascending, revision } = listUrl;
  const order = sort in sortFields ? ` --sort=${sort}${ascending ? " --ascending" : ""}` : "";
  const isFlat = search !== undefined || order !== "";
  const readsAll = mayAll(request.may, "read", prefix);
  const levels = isFlat
    ? ""
    : delimiter.length === 0 || !readsAll
      ? " --recursive"
      : toBinaryString(delimiter) === "/"
        ? ""
        : option("delimiter", delimiter);
  const ls = `ls${levels}${searchOptions(search)}${order}${revision === undefined ? "" : ` --rev=${revision}`}`;
  const parts = readsAll
    ? [prefix]
    : readablePrefixes(request).filter((one) => toBinaryString(one).startsWith(toBinaryString(prefix)));
  const path = withParameters(`/keys?${bytesParameter("prefix", prefix)}`, { revision, keysOnly: "true" });
  return commands(
    joined(parts.map((part) => (part.length === 0 ? ctl(request, ls) : ctl(request, ls, part)))),
    readsAll && !isFlat ? curl(request.origin, path) : undefined,
  );
}
