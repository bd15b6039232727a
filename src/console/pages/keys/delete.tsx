/** @jsxImportSource #console */
/**
 * Deletes keys, prefixes, or search results, after a preview. Everything is deleted in one transaction, except for
 * large sets of search results, which are deleted in batches.
 */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { Problem } from "../../../api/http/problem";

import { Empty, NoticeBox } from "../../components/boxes";
import { Button, CancelButton, LinkButton } from "../../components/button";
import { Form, Hidden } from "../../components/form";
import { Amount, Bytes, type Command, Commands } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { bytesOf, countOf, plural } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { filterOf } from "../../../service/browse/key-search";
import { RollbackWarning } from "../rollbacks";
import { RegistryWarning, StaleNotice } from "./banners";
import {
  bytesParameter,
  commands,
  confirmFlags,
  confirmOption,
  ctl,
  curl,
  curlKey,
  joined,
  searchOptions,
} from "./commands";
import { base64Url, keyHref, keyOf, prefixHref } from "./list-url";
import {
  countKeys,
  deleteOp,
  getKey,
  guarded,
  prefixRange,
  quietSince,
  unchanged,
} from "../../../bulk/store";
import { guardsOf } from "../../../bulk/rewrites";
import { confirming } from "../../../service/safeguards/protection";
import { pacer } from "../../../api/pacer";
import { Query } from "../../query";
import type { Write } from "../../../service/kv/batches";
import { ConfirmationFields, protectedIn, requireConfirmed } from "./confirmations";
import { changesKey, changesSelection, forReaders } from "./rights";
import { hitsOf, rangesOf, type Selection, type Targets } from "../../../bulk/selection";
import { selectionOf, selectionQuery, selectionText, targetsOf } from "./selection";
import { carryOut } from "./write";
import { effortMs, scanningContent, scanRevision } from "./following";

/** The maximum number of keys in one deletion. It is limited because a deletion blocks other requests. */
const deletedKeysMax = 100_000;

const shownKeys = 10;

interface Plan {
  readonly targets: Targets;
  /**
   * The revision shown in the preview. A key written after this revision is never deleted. If the deletion is a single
   * transaction, one such key makes the whole deletion fail.
   */
  readonly revision: number;
  readonly count: number;
  readonly first: readonly { readonly key: Uint8Array; readonly valueBytes: number }[];
  readonly fresh: boolean;
  /** The protected prefixes from which keys would be deleted. */
  readonly guards: readonly string[];
  /** The search whose results are to be deleted, if any. `targets` is then empty. */
  readonly hits?: Selection;
}

async function planOfHits(request: PageRequest, hits: Selection, revision: number): Promise<Plan> {
  const { services, call } = request;
  const fresh = await services.browser.confirm();

  const found = await hitsOf(request, hits, revision);
  const first = found.items.slice(0, shownKeys).map(({ key }) => ({
    key: fromBinaryString(key),
    valueBytes: services.browser.scans.row(key, revision, call).valueBytes,
  }));
  const guards: string[] = [];
  for (const guard of protectedIn(request, [prefixRange(hits.prefix)])) {
    const prefix = guard.length > hits.prefix.length ? fromBinaryString(guard) : hits.prefix;
    if ((await hitsOf(request, { ...hits, prefix }, revision)).hits > 0) guards.push(guard);
  }
  return { targets: { keys: [], prefixes: [] }, hits, revision, count: found.hits, first, fresh, guards };
}

/** Deletes the keys that matched the search at `revision`, the preview's revision. Newer matches are kept. */
async function deleteHits(
  request: PageRequest,
  hits: Selection,
  { revision, guards }: Plan,
): Promise<Outcome> {
  const writes: Write[] = [];
  const pace = pacer();
  for (const { key } of (await hitsOf(request, hits, revision, deletedKeysMax)).items) {
    await pace();
    const { mod } = request.services.browser.scans.row(key, revision, request.call);
    writes.push({ key: fromBinaryString(key), value: undefined, base: BigInt(mod) });
  }
  const script = matchesCommand(request, hits, guards, " --yes")?.text;
  return carryOut(request, {
    writes,
    script,
    title: "Deletion",
    done: `deleted (${selectionText(hits)})`,
    to: prefixHref(hits.prefix),
  });
}

async function planOf(request: PageRequest, targets: Targets): Promise<Plan> {
  const { services } = request;
  const fresh = await services.browser.confirm();
  const { revision } = services.store;
  let count = 0;
  const first: { key: Uint8Array; valueBytes: number }[] = [];
  for (const key of targets.keys) {
    const { kv } = await getKey(request, key, revision);
    if (kv === undefined) continue;
    count++;
    first.push({ key, valueBytes: kv.value.length });
  }
  for (const prefix of targets.prefixes) {
    count += await countKeys(request, prefixRange(prefix), 0);
    if (first.length >= shownKeys) continue;
    const page = await services.browser.page(
      { prefix: toBinaryString(prefix), rowsMax: shownKeys },
      0,
      request.call,
    );
    for (const row of page.rows) {
      if (row.kind === "key") first.push({ key: fromBinaryString(row.key), valueBytes: row.valueBytes });
    }
  }
  // Only a key that is deleted on its own needs no confirmation.
  const deletions = count > 1 ? targets.keys.map((key) => ({ key, value: undefined, base: undefined })) : [];
  const ofKeys = await guardsOf(request, emptyBytes, deletions);
  return {
    targets,
    revision,
    count,
    first: first.slice(0, shownKeys),
    fresh,
    guards: [...new Set([...protectedIn(request, rangesOf(targets)), ...ofKeys])],
  };
}

/** Returns a predicate that reports whether the plan deletes an existing key, given as a binary string. */
function deletes(
  { services, call }: PageRequest,
  { targets, hits, revision }: Plan,
): (key: string) => boolean {
  const keys = new Set(targets.keys.map(toBinaryString));
  const prefixes = (hits === undefined ? targets.prefixes : [hits.prefix]).map(toBinaryString);
  const matches = filterOf(hits?.search) ?? (() => true);
  const valueOf = (key: string) => services.browser.scans.value(key, revision, call) ?? emptyBytes;
  return (key) =>
    keys.has(key) || (prefixes.some((prefix) => key.startsWith(prefix)) && matches(key, () => valueOf(key)));
}

function backHref({ keys, prefixes }: Targets): string {
  return prefixes.length === 0 && keys.length === 1 ? keyHref(keys[0]!) : "/ui/keys";
}

/** The preview of a deletion. `hasMoved` is true if the keys have changed since an earlier preview. */
function planContent(request: PageRequest, plan: Plan, hasMoved = false): PageContent {
  const { targets, count, revision, first, fresh } = plan;
  const all = targets.prefixes.some((prefix) => prefix.length === 0);
  const what =
    targets.prefixes.length === 0 && targets.keys.length === 1
      ? plainLine(targets.keys[0]!, 80)
      : all
        ? "all keys"
        : plural(count, "key");
  const tooMany = count > deletedKeysMax;
  return {
    title: `Delete ${what}?`,
    trail: [{ text: "Keys", href: "/ui/keys" }],
    status: hasMoved ? 409 : 200,
    body: (
      <>
        {!fresh && <StaleNotice request={request} />}
        {hasMoved && (
          <NoticeBox tone="warn" title="Nothing was deleted: keys changed after the preview" role="alert">
            <p>Review the updated list and confirm again.</p>
          </NoticeBox>
        )}
        <RegistryWarning keys={[...first.map(({ key }) => key), ...targets.prefixes]} />
        <RollbackWarning request={request} affects={deletes(request, plan)} />
        {count === 0 ? (
          <Empty title="No keys to delete">
            <LinkButton href={backHref(targets)}>Back</LinkButton>
          </Empty>
        ) : (
          <>
            {tooMany ? (
              <NoticeBox
                tone="warn"
                title={`The console can delete at most ${countOf(deletedKeysMax)} keys at a time`}
              >
                <p>
                  A deletion is atomic and blocks other writes while it runs. Delete smaller prefixes one at a
                  time.
                </p>
              </NoticeBox>
            ) : (
              <p class="lead">
                {plan.hits !== undefined
                  ? `This deletes only the ${selectionText(plan.hits)}, as of revision ${revision}. Keys that are modified before you confirm are not deleted. The values remain in the history until it is compacted.`
                  : count === 1
                    ? `The key will be deleted unless it was modified after revision ${revision}. The value remains in the history until it is compacted.`
                    : `${plural(count, "key")} will be deleted in one transaction. If any of them was modified after revision ${revision}, nothing is deleted. The values remain in the history until it is compacted.`}
              </p>
            )}
            {targets.prefixes.length > 0 && !all && (
              <p>
                All keys under{" "}
                {targets.prefixes.slice(0, 10).map((prefix, at) => (
                  <>
                    {at > 0 && ", "}
                    <Bytes of={prefix} />
                  </>
                ))}
                {targets.prefixes.length > 10 &&
                  ` and ${plural(targets.prefixes.length - 10, "other prefix", "other prefixes")}`}
              </p>
            )}
            <ul class="first-keys" aria-label="Keys to delete">
              {first.map(({ key, valueBytes }) => (
                <li>
                  <Bytes of={key} />
                  <Amount of={bytesOf(valueBytes)} />
                </li>
              ))}
              {count > first.length && (
                <li class="muted">{`and ${plural(count - first.length, "more key")}`}</li>
              )}
            </ul>
            {!tooMany && <Confirm request={request} plan={plan} />}
            <div class="section">{!tooMany && <Commands of={deleteCommands(request, plan)} />}</div>
          </>
        )}
      </>
    ),
  };
}

function Confirm({ request, plan }: { readonly request: PageRequest; readonly plan: Plan }): Html {
  const { targets, revision, count, fresh } = plan;
  return (
    <Form request={request} action="/keys/delete" class="decide">
      {targets.keys.map((key) => (
        <input type="hidden" name="k64" value={base64Url(key)} />
      ))}
      {targets.prefixes.map((prefix) => (
        <input type="hidden" name="prefix64" value={base64Url(prefix)} />
      ))}
      <Hidden fields={{ revision, count }} />
      {plan.hits !== undefined && <input type="hidden" name="hits" value={selectionQuery(plan.hits)} />}
      <ConfirmationFields guards={plan.guards} count={count} />
      <div class="actions">
        <Button
          kind="danger"
          icon="trash-2"
          reason={fresh ? undefined : "This member cannot reach a leader."}
        >
          {`Delete ${plural(count, "key")}`}
        </Button>
        <CancelButton href={backHref(targets)} />
      </div>
    </Form>
  );
}

/** The command that deletes the results of a search, with `flags` appended. */
function matchesCommand(
  request: PageRequest,
  { prefix, search }: Selection,
  guards: readonly string[],
  flags = "",
): Command | undefined {
  return ctl(request, `del --prefix${searchOptions(search)}${confirmFlags(guards)}${flags}`, prefix);
}

/** The `keelson` commands. Adds curl if one request is enough, or if `keelson` cannot express the keys. */
function deleteCommands(
  request: PageRequest,
  { targets: { keys, prefixes }, guards, hits }: Plan,
): Command[] {
  if (hits !== undefined) return commands(matchesCommand(request, hits, guards));
  const { origin } = request;
  const method = `-X DELETE${confirmOption(guards)}`;
  const byCurl = [
    ...prefixes.map((prefix) =>
      curl(origin, `/keys?${prefix.length === 0 ? "all=true" : bytesParameter("prefix", prefix)}`, method),
    ),
    ...keys.map((key) => curlKey(origin, key, "-X DELETE")),
  ];
  const byCtl = joined([
    ...prefixes.map((prefix) => ctl(request, `del --prefix${confirmFlags(guards)}`, prefix)),
    ...keys.map((key) => ctl(request, "del", key)),
  ]);
  return commands(byCtl, byCurl.length === 1 || byCtl === undefined ? joined(byCurl) : undefined);
}

export const deleteKeysPage: Page = {
  path: "/keys/delete",
  memory: "large",
  ...forReaders,
  allows: changesSelection,
  async render(request): Promise<PageContent> {
    const { query } = request;
    const selection = selectionOf(query);
    if (selection.search !== undefined) {
      await request.services.browser.confirm();
      const revision = scanRevision(request);
      const progress = await hitsOf(request, selection, revision, undefined, effortMs(request));
      return progress.done
        ? planContent(request, await planOfHits(request, selection, revision))
        : scanningContent("Delete matching keys?", {
            request,
            progress,
            revision,
            href: `/ui/keys/delete?${selectionQuery(selection)}`,
          });
    }
    const { keys, prefixes } = query.has("prefix")
      ? { keys: [], prefixes: [selection.prefix] }
      : targetsOf(query);
    if (keys.length + prefixes.length === 0) {
      return {
        title: "Delete keys",
        trail: [{ text: "Keys", href: "/ui/keys" }],
        body: (
          <Empty title="No keys selected">
            <p>Select keys or prefixes in the list first.</p>
            <LinkButton href="/ui/keys">Back to Keys</LinkButton>
          </Empty>
        ),
      };
    }
    return planContent(request, await planOf(request, { keys, prefixes }));
  },
};

export const deleteKeyPage: Page = {
  path: "/key/delete",
  memory: "large",
  ...forReaders,
  allows: changesKey,
  async render(request): Promise<PageContent> {
    return planContent(request, await planOf(request, { keys: [keyOf(request.query)], prefixes: [] }));
  },
};

export const deleteKeys: Action = {
  path: "/keys/delete",
  memory: "bulk",
  section: "keys",
  permission: "write",
  async run(request): Promise<Outcome> {
    const { form } = request;
    const targets = targetsOf(form);
    const hits = form.text("hits") === undefined ? undefined : selectionOf(new Query(form.text("hits")!));
    const revision = form.text("revision") ?? "";
    const count = Number(form.text("count"));
    if (!/^\d{1,15}$/.test(revision) || !Number.isSafeInteger(count)) {
      throw new Problem("bad-body", "The form is missing the revision or key count of the preview.");
    }
    const plan = await (hits === undefined
      ? planOf(request, targets)
      : planOfHits(request, hits, Number(revision)));
    requireConfirmed(form, { guards: plan.guards, count });
    const moved = async (): Promise<Outcome> => ({
      kind: "page",
      content: planContent(request, await planOf(request, targets), true),
    });

    if (plan.count > deletedKeysMax)
      throw new Problem(
        "unprocessable",
        `Cannot delete more than ${countOf(deletedKeysMax)} keys at a time.`,
      );
    if (plan.count > count) return moved();
    if (hits !== undefined) return deleteHits(request, hits, plan);
    const ranges = rangesOf(targets);
    const compares = [
      ...(await Promise.all(
        targets.keys.map(async (key) => {
          const { kv } = await getKey(request, key);
          return kv !== undefined && Number(kv.modRevision) > Number(revision)
            ? undefined
            : unchanged(key, kv?.modRevision ?? 0n);
        }),
      )),
      ...targets.prefixes.map((prefix) => quietSince(prefixRange(prefix), BigInt(revision))),
    ];
    if (compares.includes(undefined)) return moved();
    const answer = await guarded(
      { services: request.services, call: confirming(request.call, plan.guards) },
      compares.filter((compare) => compare !== undefined),
      ranges.map(deleteOp),
    );
    if (!answer.succeeded) return moved();
    let deleted = 0n;
    for (const { response } of answer.responses) {
      if (response.case === "responseDeleteRange") deleted += response.value.deleted;
    }
    const same = deleteCommands(request, plan);
    const names = [...targets.prefixes, ...targets.keys].map((one) => plainLine(one, 80) || "all keys");
    return {
      kind: "done",
      to: "/ui/keys",
      notice: {
        tone: "ok",
        text: `${plural(Number(deleted), "key")} deleted at revision ${answer.header?.revision ?? 0n}: ${names.slice(0, 3).join(", ")}${names.length > 3 ? ", …" : ""}`,
        body: <Commands of={same} />,
      },
      command: same[0]?.text ?? "",
    };
  },
};
