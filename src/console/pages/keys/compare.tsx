/** @jsxImportSource #console */
/** The page that compares the keys under a prefix at two revisions. The user can undo some or all of the changes. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { countOf, plural } from "../../../base/text/format";
import {
  type Differences,
  differencesOf,
  keyAt,
  oldOf,
  type Side,
  sideOf,
  type Sides,
} from "../../../bulk/comparison";
import { planUndo, guardsOf } from "../../../bulk/rewrites";
import { skippedLocksText } from "../../../service/restore/wording";
import { Problem } from "../../../api/http/problem";
import { plainLine } from "../../../values/visible";
import { Empty } from "../../components/boxes";
import { Button, LinkButton, NextPageButton } from "../../components/button";
import { Form, Hidden, QueryForm } from "../../components/form";

import { type Column, Table } from "../../components/table";
import { CommandsSection, ExactTime, Fact, Facts } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { StaleNotice } from "./banners";
import { bytesParameter, commands, confirmFlags, ctl, curl, joined, option, tokenOption } from "./commands";
import { briefDifferences, ChangeTag } from "./difference";
import { PrefixField, WhenField } from "./fields";
import { effortMs, Scanning, scanRevision } from "./following";
import { KeyLink } from "./links";
import {
  base64Url,
  linkedKey,
  formBytes,
  keyHref,
  parameter,
  prefixHref,
  prefixOf,
  queryBytes,
  withParameters,
} from "./list-url";
import { forReaders, mayAll, maySome } from "./rights";
import { targetsOf } from "./selection";
import { orThrow, revisionOfText } from "./when";
import { planContent } from "./write";

const rowsMax = 50;
const usualStart = "15 min ago";

/**
 * The URL parameter for one side of the comparison: a moment's name or a revision number. With a relative time such as
 * "5 min ago", the link would show something else later.
 */
const fixed = ({ moment, revision }: Side): string => moment ?? String(revision);
const hrefOf = ({ prefix, before, after }: Sides): string =>
  address("/ui/keys/compare", { ...parameter("prefix", prefix), from: fixed(before), to: fixed(after) });

/** The `--rev` flag of `ctl`. Adds the token flag for a compacted moment, which `ctl` reads through the REST API. */
function revOption(request: PageRequest, { before, after }: Sides): string {
  const rev = option("rev", Buffer.from(`${fixed(before)}..${fixed(after)}`));
  return before.moment === undefined ? rev : rev + tokenOption(request);
}

export const comparePage: Page = {
  path: "/keys/compare",
  memory: "large",
  ...forReaders,
  allows: (may, query) => mayAll(may, "read", prefixOf(query)),
  async render(request): Promise<PageContent> {
    const { query, services } = request;
    const prefix = prefixOf(query);
    const fresh = await services.browser.confirm();
    const oldest = String(Math.max(1, services.store.compactedRevision));
    const from =
      query.text("from") ||
      ((await revisionOfText(request, usualStart)) instanceof Problem ? oldest : usualStart);
    const to = query.text("to") || "now";
    const before = await sideOf(request, prefix, from, scanRevision(request));
    let after = await sideOf(request, prefix, to, scanRevision(request));
    if (!(before instanceof Problem || after instanceof Problem) && after.revision < before.revision) {
      after = new Problem("bad-parameter", "“To” is earlier than “From”.", { fix: "Swap the two values." });
    }
    const sides =
      before instanceof Problem || after instanceof Problem ? undefined : { prefix, before, after };
    return {
      title: "Compare",
      trail: [{ text: "Keys", href: prefixHref(prefix) }],
      wide: true,
      status: sides === undefined ? 422 : 200,
      actions: (
        <LinkButton href={address("/ui/restore", parameter("prefix", prefix))} icon="archive">
          Compare with a snapshot
        </LinkButton>
      ),
      body: (
        <>
          {!fresh && <StaleNotice request={request} />}
          <QueryForm action="/keys/compare" class="inline filter key-filter">
            <PrefixField prefix={prefix} />
            <WhenField request={request} name="from" label="From" value={from} read={before} />
            <WhenField request={request} name="to" label="To" value={to} read={after} />
            <Button icon="git-compare">Compare</Button>
          </QueryForm>
          {sides !== undefined && (await resultOf(request, sides))}
        </>
      ),
    };
  },
};

async function resultOf(request: PageRequest, sides: Sides): Promise<Html> {
  const { services, query } = request;
  const { prefix, before, after } = sides;
  const start = queryBytes(query, "start") ?? emptyBytes;
  const found = await differencesOf(request, sides, toBinaryString(start), rowsMax, effortMs(request));
  const side = (label: string, { revision, moment }: Side): Html => (
    <Fact
      label={label}
      help={
        moment ??
        (revision === 1 ? (
          "empty store"
        ) : (
          <ExactTime atMs={services.history.timeOf(BigInt(revision))} nowMs={request.nowMs} />
        ))
      }
    >
      {revision}
    </Fact>
  );
  const path = withParameters(`/keys/diff?${bytesParameter("prefix", prefix)}`, {
    from: fixed(before),
    to: fixed(after),
  });
  const same = commands(ctl(request, `diff${revOption(request, sides)}`, prefix), curl(request.origin, path));
  return (
    <>
      <div id="comparison-summary" data-part>
        <Facts class="key-facts">
          {side("From revision", before)}
          {side("To revision", after)}
          <Fact label="Added">{countOf(found.counts.created)}</Fact>
          <Fact label="Changed">{countOf(found.counts.changed)}</Fact>
          <Fact label="Deleted">{countOf(found.counts.deleted)}</Fact>
        </Facts>
        <Scanning
          request={request}
          progress={found}
          href={withParameters(hrefOf(sides), parameter("start", start))}
          revision={after.revision}
        />
      </div>
      <div id="comparison-list" data-part>
        {found.items.length > 0 ? (
          await listOf(request, sides, found)
        ) : (
          <Empty title={found.done ? "No differences" : "No differences found yet"} />
        )}
      </div>
      <CommandsSection of={same} />
    </>
  );
}

async function listOf(request: PageRequest, sides: Sides, { items, next }: Differences): Promise<Html> {
  const { prefix, before, after } = sides;
  const brief = briefDifferences();
  const rows = [];
  for (const item of items) {
    const key = fromBinaryString(item.key);
    const [old, now] = [await oldOf(request, before, item), await keyAt(request, after, key)];
    rows.push({ key, kind: item.kind, difference: await brief(key, old?.value, now?.value) });
  }
  const mayUndo = maySome(request.may, "write", prefix);
  const history = (key: Uint8Array): string =>
    keyHref(
      key,
      "/history",
      before.moment === undefined ? { from: before.revision, to: after.revision } : {},
    );
  const select: Column<{ readonly key: Uint8Array }> = {
    head: "Select",
    headContent: <span class="unseen">Select</span>,
    priority: 3,
    cell: ({ key }) => (
      <input
        type="checkbox"
        id={`select-${linkedKey(key)}`}
        name="k64"
        value={linkedKey(key)}
        aria-label={`Select ${plainLine(key, 80)}`}
      />
    ),
  };
  return (
    <Form request={request} action="/keys/undo" class="bare selecting compares">
      <Hidden fields={{ below64: base64Url(prefix), from: fixed(before), to: fixed(after) }} />
      <Table
        caption="Differences"
        class="keys stacked compared"
        rows={rows}
        columns={[
          ...(mayUndo ? [select] : []),
          { head: "Key", names: true, cell: ({ key }) => <KeyLink of={key} href={history(key)} /> },
          { head: "Type", priority: 1, cell: ({ kind }) => <ChangeTag kind={kind} /> },
          { head: "Difference", bare: true, cell: ({ difference }) => difference },
        ]}
      />
      <div class="list-foot">
        {mayUndo && (
          <div class="actions">
            <Button name="undo" value="selected" icon="rotate-ccw" class="with-selected">
              Undo selected
            </Button>
            <Button name="undo" value="all" icon="rotate-ccw">
              Undo all
            </Button>
          </div>
        )}
        {next !== undefined && (
          <NextPageButton
            href={withParameters(hrefOf(sides), parameter("start", fromBinaryString(next.key)))}
          />
        )}
      </div>
    </Form>
  );
}

export const previewUndo: Action = {
  path: "/keys/undo",
  readOnly: true,
  memory: "bulk",
  changes: "keys",
  ...forReaders,
  async run(request): Promise<Outcome> {
    const { form, services } = request;
    const fresh = await services.browser.confirm();
    const prefix = formBytes(form, "below") ?? emptyBytes;
    const before = orThrow(await sideOf(request, prefix, form.text("from") ?? ""));
    const after = orThrow(await sideOf(request, prefix, form.text("to") ?? ""));
    const sides = { prefix, before, after };
    const keys = form.text("undo") === "all" ? undefined : targetsOf(form).keys;
    const plan = await planUndo(request, sides, keys);
    const { modified: newer, expired, lock } = plan.skips;
    const restore = `restore${revOption(request, sides)}`;
    const guards = await guardsOf(request, prefix, plan.writes);
    const commandWith = (flags: string) =>
      keys === undefined
        ? ctl(request, `${restore} --prefix${confirmFlags(guards)}${flags}`, prefix)
        : joined(keys.map((key) => ctl(request, restore, key)));
    const left = [
      newer > 0 && `${plural(newer, "key")} modified after revision ${after.revision}`,
      expired > 0 && `${plural(expired, "key")} with an expired or inaccessible lease`,
      lock > 0 && skippedLocksText(lock),
    ].filter(Boolean);
    const content = planContent(request, plan, {
      guards,
      command: commandWith(""),
      script: commandWith(" --yes")?.text,
      title: "Undo",
      verb: "Undo changes to",
      done: `${prefix.length === 0 ? "" : `under ${plainLine(prefix, 80)} `}reverted to revision ${before.revision},`,
      to: prefixHref(prefix),
      fresh,
      warnings: left.length === 0 ? [] : [`Skipped: ${left.join("; ")}`],
      facts: (
        <Fact label="Revert to revision" help={before.moment}>
          {before.revision}
        </Fact>
      ),
    });
    return { kind: "page", content };
  },
};
