/** @jsxImportSource #console */
/** The third step of a restore: the user chooses keys from those that differ between the restore point and the store. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { type Preview, scopeOf } from "../../../service/restore/preview";
import type { Counts, LevelRow } from "../../../service/restore/previews";
import type { Answer } from "../../../api/http/answer";
import { Empty } from "../../components/boxes";
import { Button, NextPageButton } from "../../components/button";
import { Checkbox, QueryForm, TextField } from "../../components/form";
import { type Column, Table } from "../../components/table";
import { Bytes } from "../../components/values";
import type { Html } from "../../html";
import type { Page, PageContent } from "../../page";
import { countOf } from "../../../base/text/format";
import { bytesParameter, commands, curl } from "../keys/commands";
import { KeyLink } from "../keys/links";
import { base64Url, parameter, queryBytes } from "../keys/list-url";
import { PreviewWarnings } from "./advice";
import { keysCommand } from "./commands";
import { forRoot, parentOf, prefixIn, previewHref, previewOf, seeOther, sourceText, trailOf } from "./common";
import { Screen } from "./flow";
import { Methods } from "./methods";
import { openParameter } from "./opening";

const rowsMax = 100;

export const browsePage: Page = {
  ...forRoot,
  path: "/restore/:id",
  memory: "large",
  async render(request): Promise<PageContent | Answer> {
    const { services, query } = request;
    const preview = previewOf(request);
    const prefix = prefixIn(request, preview);
    const here = parameter("prefix", prefix);
    if (preview.origin.kind === "deletion") return seeOther(previewHref(preview));
    if (preview.facts === undefined) return seeOther(previewHref(preview, "/progress", here));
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
    const keysUrl = `/previews/${preview.id}/keys?${bytesParameter("prefix", prefix)}&delimiter=${wanted.delimiter}&differing=${wanted.onlyDiffering}`;
    return {
      title: "Which keys do you want to restore?",
      trail: isTop ? [] : trailOf(preview, parentOf(prefix)),
      body: (
        <Screen
          step="Keys"
          commands={commands(
            keysCommand(request, preview, "prefix", prefix, "--dry-run"),
            curl(request.origin, keysUrl),
          )}
        >
          <PreviewWarnings of={preview.warnings} />
          <p class="lead">
            {`This compares ${sourceText(request, preview)} with the current revision, ${revision}. `}
            <strong>To leave other changes in place, select only the affected prefix or key.</strong>
          </p>
          <div id="differences">
            <QueryForm action={`/restore/${preview.id}`} class="inline filters" role="search">
              <input type="hidden" name="open" value={openParameter(preview)} />
              {"prefix64" in here ? (
                <>
                  <input type="hidden" name="prefix64" value={base64Url(prefix)} />
                  <Bytes of={prefix} />
                </>
              ) : (
                <TextField label="Prefix" name="prefix" value={Buffer.from(prefix).toString()} mono />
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
                <NextPageButton
                  href={previewHref(preview, "", {
                    ...here,
                    ...view,
                    ...parameter("from", fromBinaryString(next)),
                  })}
                />
              </p>
            )}
          </div>
          <Methods request={request} preview={preview} prefix={prefix} counts={counts} />
        </Screen>
      ),
    };
  },
};

function LevelTable({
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
          cell: (row) => <KeyLink of={fromBinaryString(row.name)} href={hrefOf(row)} />,
        },
        column("To recreate", "deleted"),
        column("To overwrite", "changed"),
        column("Newer", "added"),
        ...(view.unchanged ? [column("Unchanged", "same")] : []),
      ]}
      empty={<Empty title={view.unchanged ? "No keys with this prefix" : "No differences"} />}
    />
  );
}
