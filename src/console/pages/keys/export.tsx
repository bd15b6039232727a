/** @jsxImportSource #console */
/** Downloads keys and values as a file. */
import { utf8Text } from "../../../base/bytes";
import { plural } from "../../../base/text/format";
import { exportAnswer, exportMemoryBytes } from "../../../bulk/files/export-file";
import { exportFormats } from "../../../bulk/files/formats";
import { coversSecrets } from "../../../bulk/store";
import type { Answer } from "../../../api/http/answer";
import { Problem } from "../../../api/http/problem";
import { NoticeBox } from "../../components/boxes";
import { LinkButton } from "../../components/button";
import { type Command, CommandsSection, Fact, Facts } from "../../components/values";
import type { Page, PageContent, PageRequest } from "../../page";
import { StaleNotice } from "./banners";
import { bytesParameter, commands, curl, keelson, searchOptions } from "./commands";
import { prefixHref } from "./list-url";
import { forReaders, readsSelection } from "./rights";
import { countSelected, selectedKeys, type Selection } from "../../../bulk/selection";
import { selectionOf, selectionQuery, selectionText } from "./selection";

export const exportKeys: Page = {
  path: "/keys/export",
  memory: (query) => exportMemoryBytes(selectionOf(query).search !== undefined),
  ...forReaders,
  allows: readsSelection,
  audited: true,
  async render(request): Promise<PageContent | Answer> {
    const { query, services } = request;
    const selection = selectionOf(query);
    const { prefix, search, ticked } = selection;
    const fresh = await services.browser.confirm();
    const asked = query.number("rev");
    const revision = asked ?? services.store.revision;
    const format = exportFormats.find((one) => one === query.text("format"));
    if (format !== undefined)
      return exportAnswer(selectedKeys(request, selection, revision), revision, format);
    if (query.has("format")) throw new Problem("bad-parameter", "The format must be json, ndjson or yaml.");

    // Search results, and keys at an old revision, are not counted, because that would mean reading all of them.
    const count =
      asked === undefined && search === undefined
        ? await countSelected(request, selection, revision)
        : undefined;
    const href = (name: string): string =>
      `/ui/keys/export?${selectionQuery(selection)}&rev=${revision}&format=${name}`;
    return {
      title: count === undefined ? "Export keys" : `Export ${plural(count, "key")}`,
      trail: [{ text: "Keys", href: prefixHref(prefix) }],
      body: (
        <>
          {!fresh && <StaleNotice request={request} />}
          {coversSecrets(prefix) && (
            <NoticeBox tone="warn" title="The export may contain Kubernetes secrets in plain text">
              <p>Anyone with access to the file can read them.</p>
            </NoticeBox>
          )}
          <Facts class="key-facts">
            <Fact label="Selection">{selectionText(selection)}</Fact>
            <Fact label="Revision" help="later changes are not included">
              {revision}
            </Fact>
            <Fact label="Leases" help="imported keys do not expire">
              Not exported
            </Fact>
          </Facts>
          <div class="actions decide">
            <LinkButton href={href("ndjson")} kind="primary" icon="download" download>
              Download NDJSON
            </LinkButton>
            <LinkButton href={href("json")} icon="download" download>
              Download JSON
            </LinkButton>
            <LinkButton href={href("yaml")} icon="download" download>
              Download YAML
            </LinkButton>
          </div>
          <p class="muted note">
            All three formats preserve binary data and can be imported again. NDJSON has one line per key.
          </p>
          <CommandsSection of={ticked === undefined ? exportCommands(request, selection, revision) : []} />
        </>
      ),
    };
  },
};

function exportCommands(request: PageRequest, { prefix, search }: Selection, revision: number): Command[] {
  const get = curl(
    request.origin,
    `/export?${bytesParameter("prefix", prefix)}&revision=${revision}`,
    "-o keys.ndjson",
  );
  const text = utf8Text(prefix);
  const command = `export --at ${revision} --output keys.ndjson${searchOptions(search)}`;
  return commands(
    text === undefined || (command + text).includes("\0")
      ? undefined
      : keelson(request, command, ...(text === "" ? [] : [text])),
    search === undefined ? get : undefined,
  );
}
