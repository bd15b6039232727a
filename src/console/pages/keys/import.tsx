/** @jsxImportSource #console */
/** Imports a file of keys. First shows what would be written, then writes it in batches as a job. */
import { emptyBytes } from "../../../base/bytes";
import { countOf, plural } from "../../../base/text/format";
import { joinSentences } from "../../../base/text/sentences";
import {
  formatChoices,
  formatTitles,
  importFileBytesMax,
  importFormats,
  importKeysMax,
  supportedFormats,
} from "../../../bulk/files/formats";
import {
  importMemoryBytes,
  type ImportOptions,
  type ImportPlan,
  planImport,
} from "../../../bulk/import-plan";
import { Problem } from "../../../api/http/problem";
import { plainLine } from "../../../values/visible";
import { Button } from "../../components/button";
import { Checkbox, Field, Form, SelectField, TextField } from "../../components/form";
import { type Command, CommandsSection, Fact } from "../../components/values";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { fieldProblem } from "../../refusal";
import { StaleNotice } from "./banners";
import { argumentOf, curl, keelson } from "./commands";
import { forReaders, writesSome } from "./rights";
import { planContent } from "./write";

const trail = [{ text: "Keys", href: "/ui/keys" }] as const;
const defaults: ImportOptions = { prefix: emptyBytes, overwrite: false, listedMax: 50 };

const formatOptions = [
  { value: "auto", text: "Detect automatically" },
  ...importFormats.map((value) => ({ value, text: `${formatTitles[value]} (${value})` })),
];
const encodingOptions = Object.entries({
  "": "Detect automatically",
  "utf-8": "UTF-8",
  "windows-1252": "Western European (Windows-1252)",
  "iso-8859-15": "Western European (ISO-8859-15)",
  macintosh: "Western European (Mac Roman)",
  "windows-1250": "Central European (Windows-1250)",
  "windows-1251": "Cyrillic (Windows-1251)",
  gb18030: "Simplified Chinese (GB18030)",
  big5: "Traditional Chinese (Big5)",
  shift_jis: "Japanese (Shift JIS)",
  "euc-kr": "Korean (EUC-KR)",
}).map(([value, text]) => ({ value, text }));

export const importKeysPage: Page = {
  path: "/keys/import",
  memory: "small",
  ...forReaders,
  allows: writesSome,
  async render(request): Promise<PageContent> {
    const fresh = await request.services.browser.confirm();
    return {
      title: "Import keys",
      trail,
      body: (
        <>
          {!fresh && <StaleNotice request={request} />}
          <Form request={request} action="/keys/import/preview" upload class="narrow">
            <Field
              label="File"
              for="file"
              help={`${supportedFormats} Nested keys are joined with “/”. Maximum: 32 MiB and ${countOf(importKeysMax)} keys.`}
            >
              <input id="file" name="file" type="file" required aria-describedby="file-help" />
            </Field>
            <TextField
              label="Key prefix"
              name="prefix"
              help="Optional. Prepended to every key, for example config/prod/"
              mono
              autocomplete="on"
            />
            <SelectField label="Format" name="format" options={formatOptions} />
            <SelectField label="Encoding" name="encoding" options={encodingOptions} />
            <Checkbox name="overwrite">Overwrite existing keys</Checkbox>
            <Checkbox name="index-lists">
              Import list items as indexed keys, such as <code>hosts/0</code>
            </Checkbox>
            <Button kind="primary">Preview import</Button>
            <p class="muted note">Nothing is written until you confirm the preview.</p>
          </Form>
          <CommandsSection
            of={[
              importCommand(request, { ...defaults, name: "keys.ndjson" }),
              curl(request.origin, "/import?dryRun=true", "--data-binary @keys.ndjson"),
            ]}
          />
        </>
      ),
    };
  },
};

function importCommand(request: PageRequest, options: ImportOptions, command = "import"): Command {
  const { prefix, format = "auto", encoding, overwrite, indexLists, name } = options;
  const words = [
    command,
    prefix.length > 0 && `--prefix=${argumentOf(prefix) ?? "PREFIX"}`,
    format !== "auto" && `--format ${format}`,
    encoding !== undefined && `--encoding ${encoding}`,
    indexLists === true && "--index-lists",
    overwrite && "--overwrite",
  ];
  return keelson(request, words.filter(Boolean).join(" "), name || "FILE");
}

export const previewImport: Action = {
  path: "/keys/import/preview",
  readOnly: true,
  memory: importMemoryBytes,
  section: "keys",
  permission: "write",
  bodyBytesMax: importFileBytesMax + 64 * 1024,
  async run(request): Promise<Outcome> {
    const { form, services } = request;
    const file = form.file("file");
    const fresh = await services.browser.confirm();
    const options: ImportOptions = {
      ...defaults,
      name: file?.name,
      prefix: form.bytes("prefix") ?? emptyBytes,
      format: formatChoices.find((choice) => choice === form.text("format")),
      encoding: encodingOptions.find(({ value }) => value === form.text("encoding"))?.value || undefined,
      overwrite: form.text("overwrite") !== undefined,
      indexLists: form.text("index-lists") !== undefined,
    };
    if (file === undefined || file.bytes.length === 0)
      throw fieldProblem("file", "Select a file that is not empty.");
    let read: ImportPlan;
    try {
      read = await planImport(request, file.bytes, options);
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      throw fieldProblem("file", joinSentences(error.message, error.details.fix, "Nothing was imported."));
    }
    const content = planContent(request, read.plan, {
      title: "Import",
      verb: "Import",
      done: `imported from ${plainLine(Buffer.from(file.name), 80)}${options.prefix.length === 0 ? "" : ` to ${plainLine(options.prefix, 80)}`}`,
      fresh,
      warnings: read.warnings,
      showsValues: true,
      command: importCommand(request, options, "import --yes"),
      facts: (
        <>
          <Fact label="File" help={plural(read.count, "key")}>
            {plainLine(Buffer.from(file.name), 80)}
          </Fact>
          <Fact label="Format" help={read.encoding.toUpperCase()}>
            {formatTitles[read.format]}
          </Fact>
        </>
      ),
    });
    return { kind: "page", content };
  },
};
