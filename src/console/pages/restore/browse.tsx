/** @jsxImportSource #console */
/** Browses the key tree of a snapshot that was opened for a restore, and compares it with the current store. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { type Preview, type PreviewFacts, scopeOf } from "../../../service/restore/preview";
import type { Counts, LevelRow } from "../../../service/restore/previews";
import type { Answer } from "../../../api/http/answer";
import { Empty, NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Checkbox, Field, QueryForm, TextInput } from "../../components/form";
import { type Column, Table } from "../../components/table";
import { Bytes, Commands } from "../../components/values";
import { pageHeaders } from "../../headers";
import type { Html } from "../../html";
import type { Page, PageContent, PageRequest } from "../../page";
import { countOf } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { bytesParameter, commands, curl } from "../keys/commands";
import { base64Url, parameter, queryBytes } from "../keys/list-url";
import { keysCommand } from "./commands";
import {
  CountFacts,
  forRoot,
  parentOf,
  prefixIn,
  previewHref,
  previewOf,
  Source,
  titleOf,
  trailOf,
} from "./common";
import { RestoreSteps } from "./flow";

const rowsMax = 100;

export const browsePage: Page = {
  ...forRoot,
  path: "/restore/:id",
  async render(request): Promise<PageContent | Answer> {
    const { services, query } = request;
    const preview = previewOf(request);
    const prefix = prefixIn(request, preview);
    const here = parameter("prefix", prefix);
    if (preview.facts === undefined)
      return { status: 303, headers: { ...pageHeaders, location: previewHref(preview, "/progress", here) } };
    const view = { unchanged: query.has("unchanged"), flat: query.has("flat") };
    const wanted = {
      prefix: toBinaryString(prefix),
      delimiter: view.flat ? "" : "/",
      from: toBinaryString(queryBytes(query, "from") ?? emptyBytes),
      onlyDiffering: !view.unchanged,
      rowsMax,
    };
    const { revision, counts, rows, next } = await services.previews.level(preview.id, wanted);
    const isTop = prefix.length === scopeOf(preview).length;
    const isHistory = preview.origin.kind === "history";
    const mayReplace = isTop && !isHistory;
    return {
      title: isTop ? titleOf(preview) : plainLine(prefix, 120),
      trail: isTop ? [] : trailOf(preview, parentOf(prefix)),
      body: (
        <div class="restore">
          <RestoreSteps current="preview" />
          {preview.warnings?.map((warning) => (
            <NoticeBox tone="warn" title="A damaged backup was skipped">
              <p>{warning}</p>
            </NoticeBox>
          ))}
          <p class="lead">
            Source: <Source of={preview} />
            {`. Compared with the current revision, ${revision}.`}
            {isHistory && " No backup is required."}
          </p>
          <CountFacts of={counts} />
          <Section title={view.unchanged ? "Keys" : "Differences"} id="differences">
            <QueryForm action={`/restore/${preview.id}`} class="inline filters" role="search">
              {"prefix64" in here ? (
                <input type="hidden" name="prefix64" value={base64Url(prefix)} />
              ) : (
                <Field label="Prefix" for="prefix">
                  <TextInput
                    id="prefix"
                    name="prefix"
                    value={Buffer.from(prefix).toString()}
                    mono
                    width={32}
                  />
                </Field>
              )}
              <Checkbox name="unchanged" checked={view.unchanged}>
                Include unchanged
              </Checkbox>
              <Checkbox name="flat" checked={view.flat}>
                All levels
              </Checkbox>
              <Button icon="git-compare">Compare</Button>
            </QueryForm>
            <LevelTable preview={preview} rows={rows} view={view} />
            {next !== undefined && (
              <p class="note">
                <LinkButton
                  href={previewHref(preview, "", {
                    ...here,
                    ...view,
                    ...parameter("from", fromBinaryString(next)),
                  })}
                  icon="arrow-right"
                >
                  Next page
                </LinkButton>
              </p>
            )}
          </Section>
          <RestoreMethods preview={preview} prefix={prefix} counts={counts} mayReplace={mayReplace} />
          {mayReplace && (
            <Section title="Contents">
              <Holdings request={request} facts={preview.facts} counts={counts} />
            </Section>
          )}
          <div class="section">
            <Commands
              of={commands(
                keysCommand(request, preview, "prefix", prefix, "--dry-run"),
                curl(
                  request.origin,
                  `/previews/${preview.id}/keys?${bytesParameter("prefix", prefix)}&delimiter=${wanted.delimiter}&differing=${wanted.onlyDiffering}`,
                ),
              )}
            />
          </div>
        </div>
      ),
    };
  },
};

/** Restoring keys is the default, because it leaves the rest of the store and its clients alone. */
function RestoreMethods({
  preview,
  prefix,
  counts,
  mayReplace,
}: {
  readonly preview: Preview;
  readonly prefix: Uint8Array;
  readonly counts: Counts;
  readonly mayReplace: boolean;
}): Html {
  return (
    <Section title="Restore">
      <div class="restore-methods">
        <LinkButton
          href={previewHref(preview, "/copy", parameter("prefix", prefix))}
          icon="copy"
          kind="primary"
          reason={counts.changed + counts.deleted + counts.added === 0 ? "No keys differ" : undefined}
        >
          {prefix.length === 0 ? "Restore all keys" : "Restore this prefix"}
        </LinkButton>
        <p>
          {mayReplace && <strong>Safer: </strong>}
          Writes the old values back as ordinary changes, so history, watches and leases are kept.
        </p>
        {mayReplace && (
          <>
            <LinkButton href={previewHref(preview, "/replace")} icon="archive-restore">
              Replace the whole store
            </LinkButton>
            <p>
              Replaces all keys and leases in one step, which removes newer keys, discards the history and
              cancels all watches.
            </p>
          </>
        )}
      </div>
    </Section>
  );
}

export function LevelTable({
  preview,
  rows,
  view,
}: {
  readonly preview: Preview;
  readonly rows: readonly LevelRow[];
  readonly view: { readonly unchanged: boolean };
}): Html {
  const hrefOf = ({ kind, name }: LevelRow): string =>
    kind === "key"
      ? previewHref(preview, "/key", parameter("k", fromBinaryString(name)))
      : previewHref(preview, "", { ...parameter("prefix", fromBinaryString(name)), ...view });
  const column = (head: string, name: keyof Counts): Column<LevelRow> => ({
    head,
    numeric: true,
    cell: ({ counts }) => (counts[name] === 0 ? <span class="muted">–</span> : countOf(counts[name])),
  });
  return (
    <Table
      caption="Keys compared with the current store"
      rows={rows}
      rowHref={hrefOf}
      columns={[
        {
          head: "Name",
          names: true,
          cell: (row) => (
            <a href={hrefOf(row)}>
              <Bytes of={fromBinaryString(row.name)} />
            </a>
          ),
        },
        column("Changed", "changed"),
        column("Deleted", "deleted"),
        column("Added", "added"),
        ...(view.unchanged ? [column("Unchanged", "same")] : []),
      ]}
      empty={<Empty title={view.unchanged ? "No keys with this prefix" : "No differences"} />}
    />
  );
}

/**
 * A table that compares the numbers of keys, leases, users and roles in the snapshot with those in the current store.
 * `counts` must cover the whole key space.
 */
export function Holdings({
  request,
  facts,
  counts,
}: {
  readonly request: PageRequest;
  readonly facts: PreviewFacts;
  readonly counts: Counts;
}): Html {
  const now = {
    ...request.services.restores.present(),
    keys: counts.same + counts.changed + counts.added,
  };
  const shown = (value: number | boolean) =>
    typeof value === "number" ? countOf(value) : value ? "Enabled" : "Disabled";
  const rows = [
    ["Keys", "keys"],
    ["Leases", "leases"],
    ["Users", "users"],
    ["Roles", "roles"],
    ["Authentication", "authEnabled"],
  ] as const;
  return (
    <Table
      caption="The snapshot compared with the current store"
      class="narrow-table"
      rows={rows}
      columns={[
        { head: "Item", names: true, cell: ([text]) => text },
        { head: "Snapshot", numeric: true, priority: 1, cell: ([, name]) => shown(facts[name]) },
        { head: "Current", numeric: true, priority: 1, cell: ([, name]) => shown(now[name]) },
      ]}
    />
  );
}
