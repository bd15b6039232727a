/** @jsxImportSource #console */
/** The table on the Keys page. Its rows are expandable prefixes, keys, or search results. */
import { pacer } from "../../../api/pacer";
import { toBinaryString } from "../../../base/bytes";
import type { KeyPage, ListedKey, ListedPrefix } from "../../../service/browse/key-browser";
import { prefixBounds } from "../../../service/browse/key-scanner";
import { automatonOf } from "../../../service/browse/key-search";
import type { WordAutomaton } from "../../../service/browse/word-automaton";
import { Icon } from "../../components/icon";
import { type Column, Table } from "../../components/table";
import { Amount, ExactTime } from "../../components/values";
import type { Child, Html } from "../../html";
import type { PageRequest } from "../../page";
import { bytesOf, countOf } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { ShortValue } from "./difference";
import { Marked } from "./hits";
import { KeyLink, LeaseLink } from "./links";
import { keyHref, keysHref, type KeyListUrl, linkedKey, listedBytes, openMax } from "./list-url";

/** How many children of an expanded prefix are shown. A link leads to the rest. */
const openRowsMax = 50;
/** The limits for the previews: of one value, and of all values of a page. Small values are always read. */
const valueBytesMax = 256 * 1024;
const listValueBytesMax = 4 * 1024 ** 2;
const smallValueBytes = 1024;

/** One row in the tree. */
export type Line =
  | {
      readonly kind: "prefix";
      readonly depth: number;
      readonly row: ListedPrefix;
      readonly open: boolean;
      readonly parentBytes: number;
    }
  | {
      readonly kind: "key";
      readonly depth: number;
      readonly row: ListedKey;
      readonly parentBytes: number;
      readonly flat?: true;
      readonly excerpt?: Html | undefined;
      readonly value?: Html;
    }
  /** A "Show all" link, for the children of an expanded prefix that are not shown. */
  | { readonly kind: "rest"; readonly depth: number; readonly prefix: Uint8Array };

export function KeyTable({
  request,
  listUrl,
  lines,
  isWhole,
}: {
  readonly request: PageRequest;
  readonly listUrl: KeyListUrl;
  readonly lines: readonly Line[];
  /** Whether this level of the key tree fits on one page. Only then can its prefixes be sorted. */
  readonly isWhole: boolean;
}): Html {
  return (
    <Table
      caption={listUrl.prefix.length === 0 ? "Keys" : `Keys under ${plainLine(listUrl.prefix, 60)}`}
      class="keys"
      columns={columnsOf(request, listUrl, lines, isWhole)}
      rows={lines}
      rowId={(line) => (line.kind === "prefix" ? idOf(listedBytes(line.row.prefix)) : undefined)}
      rowHref={(line) => hrefOf(line, listUrl)}
      sorting={{
        by: listUrl.sort ?? "key",
        descending: listUrl.sort !== undefined && !listUrl.ascending,
        // The first click on a numeric column sorts in descending order.
        href: (by) =>
          keysHref(listUrl, {
            sort: by === "key" ? undefined : (by as KeyListUrl["sort"]),
            ascending: by === listUrl.sort && !listUrl.ascending,
          }),
      }}
    />
  );
}

/** Returns the table rows for one page of keys, including the children of expanded prefixes. */
export async function linesOf(
  request: PageRequest,
  listUrl: KeyListUrl,
  page: KeyPage,
): Promise<readonly Line[]> {
  const open = new Set(listUrl.open.map(toBinaryString));
  const lines: Line[] = [];
  const add = async ({ rows }: KeyPage, depth: number, parentBytes: number): Promise<void> => {
    const figure = (row: ListedKey | ListedPrefix): number => {
      if (listUrl.sort === "keys") return row.kind === "key" ? 1 : row.keys;
      if (listUrl.sort !== "bytes") return 0;
      return row.kind === "key"
        ? row.valueBytes
        : request.services.space.usage(row.prefix, request.call).bytes;
    };
    const ranked = rows.map((row) => ({ row, rank: listUrl.ascending ? figure(row) : -figure(row) }));
    for (const { row } of ranked.sort((a, b) => a.rank - b.rank)) {
      if (row.kind === "key") {
        lines.push({ kind: "key", depth, row, parentBytes });
        continue;
      }
      const shown = open.has(row.prefix) && depth < openMax;
      lines.push({ kind: "prefix", depth, row, open: shown, parentBytes });
      if (!shown) continue;
      const inner = await request.services.browser.page(
        {
          prefix: row.prefix,
          delimiter: toBinaryString(listUrl.delimiter),
          rowsMax: openRowsMax,
          joins: true,
        },
        page.at,
        request.call,
      );
      await add(inner, depth + 1, row.prefix.length);
      if (inner.next !== undefined) {
        lines.push({ kind: "rest", depth: depth + 1, prefix: listedBytes(row.prefix) });
      }
    }
  };
  await add(page, 0, listUrl.prefix.length);
  return lines;
}

/**
 * Adds a value preview to each key row. Values must be read whole, so there is none for a value above `valueBytesMax`.
 * Once the page has read `listValueBytesMax`, only small values get one.
 */
export async function withValues(
  { services, call }: PageRequest,
  lines: readonly Line[],
  at: number,
): Promise<Line[]> {
  const pace = pacer();
  const result: Line[] = [];
  let leftBytes = listValueBytesMax;
  for (const line of lines) {
    await pace();
    if (line.kind !== "key") {
      result.push(line);
      continue;
    }
    const { key, valueBytes } = line.row;
    const isRead = valueBytes <= Math.min(valueBytesMax, Math.max(leftBytes, smallValueBytes));
    const value = isRead ? services.browser.scans.value(key, at, call) : undefined;
    leftBytes -= value?.length ?? 0;
    result.push({
      ...line,
      value:
        value === undefined ? (
          <span class="short-value muted">No preview</span>
        ) : (
          <ShortValue keyBytes={listedBytes(key)} value={value} />
        ),
    });
  }
  return result;
}

function idOf(prefix: Uint8Array): string {
  return `level-${linkedKey(prefix)}`;
}

function hrefOf(line: Line, listUrl: KeyListUrl): string {
  if (line.kind === "rest") return keysHref(listUrl, { prefix: line.prefix });
  if (line.kind === "prefix") return keysHref(listUrl, { prefix: listedBytes(line.row.prefix) });
  return keyHref(listedBytes(line.row.key), "", at(listUrl));
}

const at = ({ revision }: KeyListUrl): { readonly rev?: number } =>
  revision === undefined ? {} : { rev: revision };

function columnsOf(
  request: PageRequest,
  listUrl: KeyListUrl,
  lines: readonly Line[],
  isWhole: boolean,
): Column<Line>[] {
  const { services, nowMs, call } = request;
  const choose: Column<Line> = {
    head: "Select",
    headContent: <span class="unseen">Select</span>,
    priority: 3,
    cell: (line) => {
      if (line.kind === "rest" || line.depth > 0) return undefined;
      const bytes = listedBytes(line.kind === "prefix" ? line.row.prefix : line.row.key);
      return (
        <input
          type="checkbox"
          id={`select-${line.kind}-${linkedKey(bytes)}`}
          name={line.kind === "prefix" ? "prefix64" : "k64"}
          value={linkedKey(bytes)}
          aria-label={`Select ${plainLine(bytes, 80)}`}
        />
      );
    },
  };
  const keyCell =
    (cell: (row: ListedKey) => Child) =>
    (line: Line): Child =>
      line.kind === "key" ? cell(line.row) : undefined;
  const isNow = listUrl.revision === undefined;
  const hasLevels = lines.some(({ kind }) => kind === "prefix");
  const hasKeys = lines.some(({ kind }) => kind === "key");
  const words = listUrl.search === undefined ? undefined : automatonOf(listUrl.search);
  const revisions = new Map(
    lines.map((line) => [
      line,
      line.kind === "key"
        ? line.row.mod
        : line.kind === "prefix" && isNow
          ? services.browser.scans.stamp(prefixBounds(line.row.prefix), call).revision
          : undefined,
    ]),
  );
  const columns: (Column<Line> | false)[] = [
    isNow && choose,
    { head: "Key", names: true, sort: "key", cell: (line) => nameCell(line, listUrl, words) },
    hasKeys && {
      head: "Value",
      bare: true,
      cell: (line) => line.kind === "key" && (line.excerpt ?? line.value),
    },
    hasLevels && {
      head: "Keys",
      numeric: true,
      ...(isWhole ? { sort: "keys" } : {}),
      cell: (line) => line.kind === "prefix" && `${countOf(line.row.keys)}${line.row.more ? "+" : ""}`,
    },
    (hasKeys || isNow) && {
      head: "Size",
      numeric: true,
      sort: hasLevels && isWhole && isNow ? "bytes" : "size",
      cell: (line) =>
        line.kind === "key" ? (
          <Amount of={bytesOf(line.row.valueBytes)} />
        ) : (
          line.kind === "prefix" &&
          isNow && <Amount of={bytesOf(services.space.usage(line.row.prefix, call).bytes)} />
        ),
    },
    hasKeys && {
      head: "Version",
      numeric: true,
      sort: "version",
      priority: listUrl.sort === "version" ? 2 : 3,
      cell: keyCell((row) => countOf(row.version)),
    },
    (hasKeys || isNow) && {
      head: "Revision",
      numeric: true,
      sort: "revision",
      priority: 3,
      cell: (line) => revisions.get(line),
    },
    (hasKeys || isNow) && {
      head: "Changed",
      numeric: true,
      bare: true,
      cell: (line) =>
        revisions.get(line) !== undefined && (
          <ExactTime atMs={services.history.timeOf(BigInt(revisions.get(line)!))} nowMs={nowMs} />
        ),
    },
    lines.some((line) => line.kind === "key" && line.row.lease !== 0n) && {
      head: "Lease",
      priority: 3,
      cell: keyCell((row) => <LeaseLink request={request} id={row.lease} />),
    },
  ];
  return columns.filter((column) => column !== false);
}

function nameCell(line: Line, listUrl: KeyListUrl, words: WordAutomaton | undefined): Html {
  const depth = `name depth-${line.depth}`;
  if (line.kind === "rest") {
    return (
      <span class={depth}>
        <span class="twist" />
        <a href={keysHref(listUrl, { prefix: line.prefix })}>Show all</a>
      </span>
    );
  }
  const whole = listedBytes(line.kind === "prefix" ? line.row.prefix : line.row.key);
  if (line.kind === "key") {
    const flat = line.flat ?? listUrl.delimiter.length === 0;
    const part = flat ? whole : whole.subarray(line.parentBytes);
    return (
      <span class={flat ? "name flat" : depth}>
        {!flat && <span class="twist" />}
        <Icon name="file" />
        <a href={keyHref(whole, "", at(listUrl))}>
          <Marked of={part.length === 0 ? whole : part} words={words} />
        </a>
      </span>
    );
  }
  const others = listUrl.open.filter((one) => !Buffer.from(one).equals(whole));
  const open = line.open ? others : [...others, whole].slice(-openMax);
  const shown = Buffer.from(whole).subarray(line.parentBytes);
  // The link expands or collapses the prefix. Its URL fragment keeps the browser scrolled to this table row.
  const href = `${keysHref(listUrl, { open, from: listUrl.from })}#${idOf(whole)}`;
  return (
    <span class={depth}>
      <a
        class={line.open ? "twist open" : "twist"}
        href={href}
        aria-expanded={line.open ? "true" : "false"}
        aria-label={`${line.open ? "Collapse" : "Expand"} ${plainLine(shown, 60)}`}
      >
        <Icon name="chevron-right" />
      </a>
      <Icon name={line.open ? "folder-open" : "folder"} />
      <KeyLink of={shown} href={keysHref(listUrl, { prefix: whole })} />
    </span>
  );
}
